package node

import (
	"bufio"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// A browser uses the console as a browser without JavaScript does. test/console has a real one.
type browser struct {
	t    *testing.T
	http *http.Client
	base string
}

// A webPage is an answer of the console, after all redirects.
type webPage struct {
	*http.Response
	t    *testing.T
	body string
}

func newBrowser(t *testing.T, address string, conf *tls.Config) browser {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: conf}
	t.Cleanup(transport.CloseIdleConnections)
	b := browser{t, &http.Client{Transport: transport, Jar: jar}, "http://" + address}
	if conf != nil {
		b.base = "https://" + address
	}
	return b
}

// send sends a form, or a GET if form is nil. header has the names and values of further headers.
func (b browser) send(path string, form url.Values, header ...string) *http.Response {
	b.t.Helper()
	method := http.MethodGet
	if form != nil {
		method, header = http.MethodPost, append(header, "Content-Type", "application/x-www-form-urlencoded")
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, b.base+path, strings.NewReader(form.Encode()))
	if err != nil {
		b.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Host = req.Header.Get("Host")
	r, err := b.http.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = r.Body.Close() })
	return r
}

func (b browser) post(path string, form url.Values, header ...string) webPage {
	b.t.Helper()
	r := b.send(path, form, header...)
	body, err := io.ReadAll(r.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return webPage{r, b.t, string(body)}
}

func (b browser) get(path string, header ...string) webPage {
	b.t.Helper()
	return b.post(path, nil, header...)
}

// submit sends the last form of a page, with its hidden fields and the given names and values.
func (b browser) submit(p webPage, fields ...string) webPage {
	b.t.Helper()
	p.body = p.body[strings.LastIndex(p.body, "<form"):]
	form := url.Values{}
	for _, m := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(p.body, -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return b.post(p.find(`action="([^"]*)"`), form)
}

// signIn opens a page, and signs in with the token of a principal when the console asks for one.
func (b browser) signIn(path, principal string) webPage {
	b.t.Helper()
	return b.submit(b.get(path).want(http.StatusOK, "<h1>Sign in"), "token", " "+tokenOf(principal)+"\n")
}

// events opens the event stream of a page. The function returns its next event, or "" at its end.
func (b browser) events(path string) func() (name, data string) {
	lines := bufio.NewScanner(b.send(path, nil, "Accept", "text/event-stream").Body)
	lines.Buffer(nil, 1<<20)
	return func() (name, data string) {
		for lines.Scan() && lines.Text() != "" {
			switch field, value, _ := strings.Cut(lines.Text(), ":"); field {
			case "event":
				name = strings.TrimSpace(value)
			case "data":
				data += value + "\n"
			default:
				b.t.Errorf("the stream has the line %q", lines.Text())
			}
		}
		return name, data
	}
}

// want checks the status of a page, and that its HTML has the texts. A text after ! must be missing.
func (p webPage) want(status int, texts ...string) webPage {
	p.t.Helper()
	if p.StatusCode != status {
		p.t.Fatalf("%s: %s, want %d:\n%s", p.Request.URL, p.Status, status, p.body)
	}
	for _, text := range texts {
		if text, missing := strings.CutPrefix(text, "!"); strings.Contains(p.body, text) == missing {
			p.t.Fatalf("%s: has %q: %v:\n%s", p.Request.URL, text, missing, p.body)
		}
	}
	return p
}

// find returns the first group of the first match of a pattern in the page.
func (p webPage) find(pattern string) string {
	p.t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(p.body)
	if m == nil {
		p.t.Fatalf("%s: nothing matches %s:\n%s", p.Request.URL, pattern, p.body)
	}
	return html.UnescapeString(m[1])
}

// field returns the value of the first hidden field with a name.
func (p webPage) field(name string) string {
	p.t.Helper()
	return p.find(`name="` + name + `" value="([^"]*)"`)
}

// link returns the first link to a page of the console.
func (p webPage) link(page string) string {
	p.t.Helper()
	return p.find(`href="(/console/` + page + `\?[^"]*)"`)
}

func tokenOf(principal string) string { return "coord_secret_of_" + principal }

// credentialsOf returns a credentials file. Each principal has a token, and a certificate of its name.
func credentialsOf(rules map[string]string) []byte {
	var principals []string
	for name, r := range rules {
		principals = append(principals, fmt.Sprintf(`{"name": %q, "certificates": [%[1]q], "tokens": [{"sha256": "%x"}], "rules": [%s]}`,
			name, sha256.Sum256([]byte(tokenOf(name))), r))
	}
	return []byte(`{"principals": [` + strings.Join(principals, ",") + `]}`)
}

const allRights = `{"kind": "*", "name": "*", "verbs": ["admin"]}`

// A consoleNode is a node for the tests of the console.
type consoleNode struct {
	*process
	t     *testing.T
	dir   *certDir
	admin string
	api   jsonClient
}

// startConsole starts a node with an audit log. Unless rules is nil, it has a credentials file with these
// principals, of which root must be one.
func startConsole(t *testing.T, rules map[string]string, change func(*Config, *certDir)) consoleNode {
	t.Parallel()
	cfg, ports := localConfig(t, "n1")
	n := consoleNode{t: t, dir: newCertDir(t), admin: cfg.ListenAdmin}
	cfg.AuditLog = n.dir.path("audit.log")
	if rules != nil {
		n.dir.writeFile("credentials.json", credentialsOf(rules))
		cfg.CredentialsFile = n.dir.path("credentials.json")
	}
	if change != nil {
		change(&cfg, n.dir)
	}
	n.process = startNode(t, cfg, ports)
	n.awaitReady(t)
	b := newBrowser(t, cfg.ListenClient, nil)
	n.api = jsonClient{t, b.http, b.base}
	return n
}

// call makes a call as root in a session, whose lease it adds to the fields of the request.
func (n consoleNode) call(lease []byte, path, id, fields string, header ...string) jsonAnswer {
	n.t.Helper()
	a := n.api.call(path, fmt.Sprintf(`{"lease": %s, "request_id": %q, %s}`, lease, id, fields), append(header, "Authorization", "Bearer "+tokenOf("root"))...)
	if a.code != http.StatusOK && a.Error.Reason != "WAITING" {
		n.t.Fatalf("%s: %+v", path, a.Error)
	}
	return a
}

// open opens a session as root, and returns its lease.
func (n consoleNode) open(client string) []byte {
	return n.api.call("/v1/sessions:open", fmt.Sprintf(`{"ttl": "600s", "who": {"name": %q, "metadata": {%[1]q: %[1]q}}}`, client), "Authorization", "Bearer "+tokenOf("root")).Lease
}

// lock holds a lock, or stands in its queue.
func (n consoleNode) lock(lease []byte, name, note string) {
	n.t.Helper()
	fields, waiters := fmt.Sprintf(`"names": [%q], "note": %q, "wait_limit": "600s"`, name, note), n.replica.State().Counts.Waiters
	testenv.Eventually(n.t, func() error { // the answer WAITING can come before the request has reached the log
		a := n.call(lease, "/v1/locks:lock", name, fields, "Prefer", "wait=0.1")
		if a.code != http.StatusOK && n.replica.State().Counts.Waiters == waiters {
			return fmt.Errorf("the call for %s neither holds nor waits", name)
		}
		return nil
	})
}

// holds returns the number of holds in the cluster.
func (n consoleNode) holds() int64 { return n.replica.State().Counts.Holds }
