package node

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

func TestConsoleKeepsTextsAsText(t *testing.T) {
	n := startConsole(t, nil, nil)
	const name, note, client = "<script>alert(1)</script>", `say "hi" onclick='x' <img src=x>` + "\r\n\nevent: end\n\n", `"><b>a`
	first, second := n.open(client), n.open(client+"2")
	n.lock(first, name, note)
	n.lock(second, "other", note)
	n.lock(second, name, note)
	n.lock(first, "other", note)
	b := newBrowser(t, n.admin, nil)

	testenv.Eventually(t, func() error { // a cycle must have lasted
		if !strings.Contains(b.get("/console/object?kind=lock&name="+url.QueryEscape(name)).body, "part of a deadlock") {
			return errors.New("the page shows no deadlock")
		}
		return nil
	})
	objects := b.get("/").want(http.StatusOK, html.EscapeString(name), "say &#34;hi&#34; onclick=&#39;x&#39; &lt;img src=x&gt;", "A deadlock", ">deadlock<")
	object := b.get(objects.link("object")).want(http.StatusOK, "<h1>lock "+html.EscapeString(name), "part of a deadlock", "has itself waited")
	session := b.get(object.link("session"))
	for _, path := range []string{
		"/console/", objects.link("object"), object.link("session"), object.link("release"), session.link("revoke"), "/console/sessions", "/console/graph",
		"/console/?" + url.Values{"q": {client + name}, "prefix": {client + name}}.Encode(), "/console/?kind=" + url.QueryEscape(name),
	} {
		p := b.get(path)
		data := ""
		if strings.Contains(p.body, "console.js") {
			_, data = b.events(path)()
		}
		if p.StatusCode >= 500 || !strings.Contains(p.body, "&lt;") || !strings.Contains(p.Header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';") {
			t.Errorf("%s: %s, %v:\n%s", path, p.Status, p.Header, p.body)
		}
		if m := regexp.MustCompile(`<script>|<img|<b>|"hi"|'x'`).FindString(p.body + data); m != "" {
			t.Errorf("%s has %s:\n%s\n%s", path, m, p.body, data)
		}
	}
}

func TestConsoleHosts(t *testing.T) {
	n := startConsole(t, nil, func(c *Config, _ *certDir) { c.ConsoleHosts = []string{"Coordd.example.org"} })
	n.lock(n.open("billing"), "orders/42", "")
	b := newBrowser(t, n.admin, nil)
	for _, host := range []string{n.admin, "localhost:8080", "[::1]:7602", "coordd.example.org", "COORDD.example.org.:443"} {
		b.get("/console/", "Host", host).want(http.StatusOK, "orders/42")
	}
	for _, host := range []string{"other.example.org", "coordd.example.org.example.com", "localhost.example.org", "127.0.0.1.example.org:7602"} {
		for _, accept := range []string{"text/html", "text/event-stream"} {
			p := b.get("/console/", "Host", host, "Accept", accept, "X-Forwarded-Host", "localhost").want(http.StatusForbidden, "--console-hosts", "!orders/42")
			if len(p.Cookies()) != 0 {
				t.Errorf("%s got a cookie", host)
			}
		}
	}
	wantConfigError(t, []string{"--console-hosts", "https://a.example.org/"}, "must be a host name")
}

func TestNoConsole(t *testing.T) {
	n := startConsole(t, nil, func(c *Config, _ *certDir) { c.NoConsole = true })
	b := newBrowser(t, n.admin, nil)
	b.get("/console/").want(http.StatusNotFound)
	b.get("/livez").want(http.StatusOK)
}

func TestConsoleFormsNeedTheirCSRFToken(t *testing.T) {
	n := startConsole(t, nil, nil)
	n.lock(n.open("billing"), "orders/42", "")
	b, other := newBrowser(t, n.admin, nil), newBrowser(t, n.admin, nil)
	revoke := b.get("/console/sessions").link("revoke")
	release := b.get("/console/object?kind=lock&name=orders/42").link("release")
	stale := b.get(revoke)
	own, foreign := stale.field("csrf"), other.get(revoke).field("csrf")

	for _, path := range []string{revoke, release, "/console/redrive?name=jobs", "/console/signin", "/console/signout"} {
		b.post(path, url.Values{"now": {"on"}}).want(http.StatusForbidden, "Nothing was done")
		b.post(path, url.Values{"now": {"on"}, "csrf": {foreign}}).want(http.StatusForbidden, "Nothing was done")
		b.post(path, url.Values{"now": {"on"}, "csrf": {own}}, "Origin", "http://example.org").want(http.StatusForbidden, "another origin")
		b.post(path, url.Values{"now": {"on"}, "csrf": {own}}, "Sec-Fetch-Site", "same-site").want(http.StatusForbidden, "another origin")
		newBrowser(t, n.admin, nil).post(path, url.Values{"now": {"on"}, "csrf": {own}}).want(http.StatusForbidden, "Nothing was done")
	}
	b.post(revoke, url.Values{"csrf": {own}, "now": {strings.Repeat("x", 20_000)}}).want(http.StatusBadRequest, "too large")
	b.get(revoke+"&now=on&csrf="+own).want(http.StatusOK, "Revoke this session?")
	b.get("/console/sessions").want(http.StatusOK, "billing", "!revoked")

	// A link cannot tick the box for the user.
	b.submit(b.get(revoke+"&now=on")).want(http.StatusOK, "can no longer be renewed")
	if n.holds() != 1 {
		t.Fatal("the hold has ended")
	}
	b.submit(b.get(revoke).want(http.StatusOK, "already been revoked"), "now", "on").want(http.StatusOK, "has ended", "fencing tokens")
	if n.holds() != 0 {
		t.Fatal("the hold has not ended")
	}
	b.submit(stale).want(http.StatusNotFound, "Not found")
}

func TestConsoleSessionEndsWithItsToken(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights, "oncall": allRights}, nil)
	n.lock(n.open("billing"), "orders/42", "")
	b := newBrowser(t, n.admin, nil)
	if name, _ := b.events("/console/")(); name != "end" {
		t.Errorf("without a token, the stream has the event %q", name)
	}
	b.submit(b.get("/console/"), "token", "wrong\x00").want(http.StatusForbidden, "not recognized", `name="token"`, "!orders/42")
	n.awaitAudit(`"method":"/coord.v1.ClusterService/Status","decision":"unauthenticated"`)
	before := b.http.Jar.Cookies(b.get("/console/").Request.URL)

	p := b.signIn("/console/sessions?q=bill", "oncall").want(http.StatusOK, "billing", `value="bill"`, "Sign out", "!"+tokenOf("oncall"))
	cookie := p.Request.Response.Cookies()[0]
	if !cookie.HttpOnly || cookie.SameSite != http.SameSiteLaxMode || cookie.Value == before[0].Value || strings.Contains(cookie.Value, "secret") {
		t.Errorf("the cookie is %v, and was %v", cookie, before)
	}
	next := b.events("/console/")
	if name, data := next(); name != "page" || !strings.Contains(data, "orders/42") {
		t.Fatalf("the first event is %q: %s", name, data)
	}
	n.dir.writeFile("credentials.json", credentialsOf(map[string]string{"root": allRights}))
	for name, _ := next(); name != "end"; name, _ = next() {
		if name == "" {
			t.Fatal("the stream has ended without saying why")
		}
	}
	if name, _ := next(); name != "" {
		t.Errorf("the stream continues with %q", name)
	}

	p = b.signIn("/console/members", "root").want(http.StatusOK, "healthy")
	copied := p.Request.Response.Cookies()[0]
	b.submit(p).want(http.StatusOK, "<h1>Sign in") // signs out
	newBrowser(t, n.admin, nil).get("/console/", "Cookie", copied.Name+"="+copied.Value).want(http.StatusOK, "<h1>Sign in")
}

func TestConsoleShowsWhatRightsAllow(t *testing.T) {
	const deploy = `{"kind": "lock", "name": "deploy/*", "verbs": ["read"]}`
	n := startConsole(t, map[string]string{"root": allRights, "deployer": deploy, "nobody": "",
		"several": deploy + `, {"kind": "*", "name": "web/*", "verbs": ["read"]}, {"kind": "lock", "name": "db", "verbs": ["read"]}`}, nil)
	holder := n.open("billing")
	for _, name := range []string{"deploy/prod", "payroll/2026", "web/cache", "db"} {
		n.lock(holder, name, "")
	}
	n.lock(n.open("waiter"), "deploy/prod", "")
	root := newBrowser(t, n.admin, nil)
	revoke := root.signIn("/console/sessions", "root").link("revoke")
	release := root.get("/console/object?kind=lock&name=deploy/prod").link("release")

	b := newBrowser(t, n.admin, nil)
	list := b.signIn("/console/", "deployer").want(http.StatusOK, "deploy/prod", `value="deploy/"`, "!payroll", "!/console/session?")
	b.get("/console/sessions").want(http.StatusOK, "Only your principal's sessions", "!billing")
	root.get("/console/sessions?principal=root").want(http.StatusOK, "(billing) as root")
	root.get("/console/sessions?principal=deployer").want(http.StatusOK, "!billing")
	b.get(list.link("object")).want(http.StatusOK, "billing", "waiter", "!Release")
	b.get("/console/?prefix=deploy/*").want(http.StatusOK, "deploy/prod")
	b.get("/console/?q=payroll").want(http.StatusOK, "No matching objects", "!2026")
	b.get("/console/graph").want(http.StatusOK, "deploy/prod", "!payroll")
	for _, path := range []string{"/console/?prefix=payroll/", "/console/object?kind=lock&name=payroll/2026", "/console/sessions?principal=root", "/console/queues", revoke} {
		b.get(path).want(http.StatusForbidden, "no rule for deployer", "deploy/* (lock)", "!billing")
	}
	csrf := url.Values{"csrf": {list.field("csrf")}, "form": {root.get(revoke).field("form")}, "now": {"on"}}
	b.post(revoke, csrf).want(http.StatusForbidden, "no rule for deployer allows admin")
	b.post(release, csrf).want(http.StatusForbidden, "no rule for deployer allows admin")
	if n.holds() != 4 {
		t.Errorf("%d holds are left", n.holds())
	}

	b = newBrowser(t, n.admin, nil)
	choice := b.signIn("/console/", "several").want(http.StatusOK, "Choose what to see", "deploy/* (lock)", "web/* (all kinds)", "db (lock)", "!billing")
	b.get(choice.link("object")).want(http.StatusOK, "lock db", "billing")
	b.get("/console/?prefix=web/").want(http.StatusOK, "web/cache", "!deploy/prod")
	newBrowser(t, n.admin, nil).signIn("/console/", "nobody").want(http.StatusForbidden, "no rule for nobody")
}

func TestConsoleWithCertificates(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights, "oncall": allRights}, func(c *Config, w *certDir) {
		w.issue(w.ca, "n1", validFor, "127.0.0.1", "n1.example.org")
		w.useTLS(c, "n1")
	})
	as := func(name string) browser {
		return newBrowser(t, n.admin, n.dir.clientConfig(n.dir.issue(n.dir.ca, name, validFor)))
	}
	b := as("oncall")
	if p := b.get("/console/members").want(http.StatusOK, "oncall", "healthy", "!Sign out"); !p.Cookies()[0].Secure {
		t.Errorf("the cookie is %v", p.Cookies())
	}
	b.get("/console/", "Host", "n1.example.org").want(http.StatusOK)
	b.get("/console/", "Host", "n2.example.org").want(http.StatusForbidden)

	b = as("stranger")
	b.get("/console/").want(http.StatusOK, "<h1>Sign in", "not known here")
	b.signIn("/console/members", "root").want(http.StatusOK, "healthy")
}

func TestConsoleChangesAreAudited(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights, "oncall": allRights}, nil)
	holder, worker := n.open("billing"), n.open("worker")
	n.lock(holder, "orders/42", "paying")
	n.lock(n.open("waiter"), "orders/42", "")
	n.call(worker, "/v1/channels:setretrypolicy", "policy", `"name": "jobs", "capacity": 10, "policy": {"max_attempts": 1, "dead_letter": "jobs/dead"}`)
	for i := range 3 {
		n.call(worker, "/v1/channels:send", fmt.Sprint("send", i), `"name": "jobs", "capacity": 10, "element": "eA=="`)
		n.call(worker, "/v1/channels:receive", fmt.Sprint("receive", i), `"name": "jobs", "acknowledge": true`)
		n.call(worker, "/v1/channels:nack", fmt.Sprint("nack", i), fmt.Sprintf(`"delivery": "receive%d", "reason": "disk <full>"`, i))
	}
	n.call(worker, "/v1/limiters:take", "take", `"name": "api", "bucket": {"rate": 0.001, "burst": 5}, "count": 2`)
	b := newBrowser(t, n.admin, nil)
	b.signIn("/console/limiters", "oncall").want(http.StatusOK, `"Burst">5<`, `"Tokens">3<`)
	b.get("/console/activity").want(http.StatusOK, "<svg")

	ask := b.get(b.get("/console/queues").link("redrive")).want(http.StatusOK, "up to <strong>3</strong>", "disk &lt;full&gt;")
	b.submit(ask, "count", "0").want(http.StatusBadRequest, "1 or more")
	b.submit(ask, "count", "2").want(http.StatusOK, "2 dead letters sent back")
	b.get("/console/object?kind=channel&name=jobs").want(http.StatusOK, "Dead letters from this channel: 1.", "2 of 10 elements")
	n.awaitAudit(`"principal":"oncall","address":"127.0.0.1","verb":"acquire","resource":"channel/jobs","method":"/coord.v1.ChannelService/Redrive","decision":"allowed"`)

	const object = "/console/object?kind=lock&name=orders/42"
	b.get(b.get("/console/sessions?q=billing").link("session")).want(http.StatusOK, `"row">holds <`, `!"row">waits for <`)
	b.get(b.get("/console/sessions?q=waiter").link("session")).want(http.StatusOK, `"row">waits for <`, `!"row">holds <`)
	release := b.get(object).link("release")
	old := b.get(release)
	ask = b.get(release).want(http.StatusOK, "lock orders/42", "billing", "paying", "Next in the queue is")
	b.submit(ask, "now", "on").want(http.StatusOK, "The hold has ended", "fencing tokens")
	n.awaitAudit(`"principal":"oncall","address":"127.0.0.1","verb":"admin","resource":"lock/orders/42","method":"/coord.v1.ObjectService/RevokeHold"`)
	b.submit(old, "now", "on").want(http.StatusNotFound) // an old form does not hit the next holder
	b.get(release).want(http.StatusNotFound, "The hold has ended")

	revoke := b.get(b.get(object).want(http.StatusOK, "waiter", "lost: ").link("session")).link("revoke")
	b.submit(b.get(revoke).want(http.StatusOK, "1 hold", "orders/42")).want(http.StatusOK, "The session is revoked")
	n.awaitAudit(`"principal":"oncall","address":"127.0.0.1","verb":"admin","resource":"session/` + strings.TrimPrefix(revoke, "/console/revoke?id="))
}

func TestConsoleExplainsBadAddresses(t *testing.T) {
	n := startConsole(t, nil, nil)
	b := newBrowser(t, n.admin, nil)
	b.get("/console").want(http.StatusOK, "No objects are in use")
	b.get("/console/signin?next=//example.org/").want(http.StatusOK, "No objects are in use")
	b.get("/console/?page=9").want(http.StatusOK, "past the end of the list")
	b.get("/console/object?kind=lock&name=x").want(http.StatusOK, "has no holders, waiters")
	for _, path := range []string{"nothing", "session?id=7", "redrive?name=x", "static/x.js"} {
		b.get("/console/" + path).want(http.StatusNotFound)
	}
	for _, path := range []string{
		"?kind=door", "?page=0", "?page=99999999999", "?q=%ff", "?prefix=%ff", "sessions?q=%ff", "object", "object?kind=lock", "object?kind=lock&name=%ff",
		"object?kind=lock&name=" + strings.Repeat("x", 300), "session?id=x", "release?kind=lock&name=x&session=1", "redrive",
	} {
		b.get("/console/"+path).want(http.StatusBadRequest, "not valid")
	}

	next := b.events("/console/")
	next()
	n.stop(t)
	for name, _ := next(); name != ""; name, _ = next() { // the stream must end with the node
	}
}

// awaitAudit waits until the audit log has a text.
func (n consoleNode) awaitAudit(text string) {
	n.t.Helper()
	testenv.Eventually(n.t, func() error {
		log, err := os.ReadFile(n.dir.path("audit.log"))
		if err == nil && !strings.Contains(string(log), text) {
			err = fmt.Errorf("the audit log lacks %s:\n%s", text, log)
		}
		return err
	})
}
