package node

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// A testQueue is a channel that a test fills and works on through the JSON API.
type testQueue struct {
	consoleNode
	name  string
	lease []byte
	calls int
}

func (n consoleNode) newQueue(name, policy string) *testQueue {
	q := &testQueue{consoleNode: n, name: name, lease: n.open("worker")}
	q.do("setretrypolicy", `"capacity": 200, "policy": {`+policy+`}`)
	return q
}

// do calls a method of ChannelService for the queue, and returns the id of the request.
func (q *testQueue) do(method, fields string) string {
	q.t.Helper()
	q.calls++
	q.call(q.lease, "/v1/channels:"+method, fmt.Sprint(q.calls), fmt.Sprintf(`"name": %q, %s`, q.name, fields))
	return fmt.Sprint(q.calls)
}

func (q *testQueue) send(elements ...string) {
	for _, e := range elements {
		q.do("send", fmt.Sprintf(`"capacity": 200, "element": %q`, base64.StdEncoding.EncodeToString([]byte(e))))
	}
}

func (q *testQueue) receive() string { return q.do("receive", `"acknowledge": true`) }

func (q *testQueue) fail(delivery, reason string) {
	q.call(q.lease, "/v1/channels:nack", "nack"+delivery, fmt.Sprintf(`"delivery": %q, "reason": %q`, delivery, reason))
}

func (q *testQueue) page() string { return "/console/object?kind=channel&name=" + q.name }

func problemLabel(label string) string { return `<strong class="problem">` + label }

func TestConsoleDiagnosesQueues(t *testing.T) {
	n := startConsole(t, nil, nil)
	const reason, shown = "Traceback:\r\n\tline <1>\n\nValueError\u200b", "Traceback:\n    line &lt;1&gt;\n\nValueError\ufffd<"
	unserved, busy := n.newQueue("unserved", ""), n.newQueue("busy", "")
	failing, dead := n.newQueue("failing", `"backoff": "600s"`), n.newQueue("dying", `"max_attempts": 1, "dead_letter": "dead"`)
	unserved.send("a")
	busy.send("a", "b")
	busy.receive()
	for _, q := range []*testQueue{failing, dead} {
		q.send("a")
		q.fail(q.receive(), reason)
	}

	b := newBrowser(t, n.admin, nil)
	problems := map[*testQueue]string{unserved: "no workers", busy: "workers busy", failing: "failing", dead: "dead letters"}
	for q, label := range problems {
		p := b.get(q.page()).want(http.StatusOK, problemLabel(label), "Next step:", `class="actions"`, "!given back")
		if strings.Count(p.body, problemLabel("")) != 1 {
			t.Errorf("%s has further problems:\n%s", q.name, p.body)
		}
		for _, list := range []string{"/console/?q=", "/console/queues?q="} {
			b.get(list+q.name).want(http.StatusOK, ">"+label+"</strong>")
		}
	}
	b.get(unserved.page()).want(http.StatusOK, "Oldest job", "!Latest failure")
	b.get(failing.page()).want(http.StatusOK, "Oldest job", "Latest failure", shown, " ago, on <a", "(worker)", `class="bad">failed or requeued`, "figure-failed")
	b.get(b.get(dead.page()).link("letter")).want(http.StatusOK, shown)
	b.get(b.get("/console/jobs?name=dead").want(http.StatusOK, shown).link("job")).want(http.StatusOK, shown, "Dead letter of")
	b.get("/console/object?kind=channel&name=dead").want(http.StatusOK, shown, problemLabel("dead letters"), "!"+problemLabel("no workers"))
}

func TestConsoleListsAndRemovesJobs(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights}, nil)
	q := n.newQueue("jobs", `"backoff": "600s"`)
	q.send("fails", "runs")
	for i := range 51 {
		q.send(fmt.Sprintf("<job %d>", i))
	}
	q.fail(q.receive(), "boom")
	running := q.receive()

	b := newBrowser(t, n.admin, nil)
	first := b.signIn("/console/jobs?name=jobs", "root").want(http.StatusOK,
		"All (53)", "Running (1)", "Ready (51)", "Delayed (1)", "Set-aside (0)", "running for ", "(worker)", "&lt;job 48&gt;", "!job 49", "!<job")
	second := b.get(first.find(`id="next" href="([^"]*)"`)).want(http.StatusOK, "job 49", "job 50", "delayed, due in ", `id="first"`, "!job 48", `!id="next"`)
	b.get("/console/jobs?name=jobs&state=delayed").want(http.StatusOK, ">fails<", `"Attempts">1<`, "!job 50")
	b.get("/console/jobs?name=jobs&state=set-aside").want(http.StatusOK, "no set-aside jobs")

	ask := b.get(second.link("job")).want(http.StatusOK, "&lt;job 49&gt;</pre>", "Remove the job")
	b.get("/console/jobs?name=jobs").want(http.StatusOK, "All (53)")
	b.submit(ask).want(http.StatusOK, "The job was removed")
	n.awaitAudit(`"principal":"root","address":"127.0.0.1","verb":"admin","resource":"channel/jobs","method":"/coord.v1.UsageService/RemoveJob"`)
	b.get(second.Request.URL.RequestURI()).want(http.StatusOK, "All (52)", "job 50", "!job 49")
	b.get(second.link("job")).want(http.StatusNotFound, "Job not found")

	// A link still leads to its job after the job has changed its state.
	link := b.get("/console/jobs?name=jobs&state=running").link("job")
	q.fail(running, "boom")
	b.get(link).want(http.StatusOK, "runs</pre>", "delayed, due in ")

	running = q.receive()
	b.submit(b.get(b.get("/console/jobs?name=jobs").link("job")).want(http.StatusOK, "job 0", "Release…")).want(http.StatusOK, "is still running")
	b.get("/console/jobs?name=jobs&state=running").want(http.StatusOK, ">removed<", "!Remove<")
	q.fail(running, "boom")
	b.get("/console/jobs?name=jobs").want(http.StatusOK, "All (51)", "Delayed (2)", "!job 0")

	for _, path := range []string{"jobs", "jobs?name=jobs&state=lost", "jobs?name=jobs&from=x", "job?id=1-1"} {
		b.get("/console/"+path).want(http.StatusBadRequest, "not valid")
	}
}

// A channel's page lists only 100 holders.
func TestConsoleReleasesAnyRunningJob(t *testing.T) {
	n := startConsole(t, nil, nil)
	q := n.newQueue("jobs", "")
	for range 101 {
		q.send("a")
		q.receive()
	}
	b := newBrowser(t, n.admin, nil)
	list := b.get("/console/jobs?name=jobs&state=running")
	for range 2 {
		list = b.get(list.find(`id="next" href="([^"]*)"`))
	}
	release := b.get(list.link("job")).link("release")
	b.submit(b.get(release).want(http.StatusOK, "channel jobs"), "now", "on").want(http.StatusOK, "The hold has ended")
	b.get(release).want(http.StatusNotFound, "The hold has ended")
}

func TestConsoleSaysWhenPayloadsAreHidden(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights, "reader": `{"kind": "*", "name": "*", "verbs": ["read"]}`}, nil)
	q := n.newQueue("jobs", `"max_attempts": 1, "dead_letter": "dead"`)
	q.send("", "secret", "", "secret")
	q.fail(q.receive(), "boom")
	q.fail(q.receive(), "boom")

	root, reader := newBrowser(t, n.admin, nil), newBrowser(t, n.admin, nil)
	root.signIn("/console/", "root")
	reader.signIn("/console/", "reader")
	for list, item := range map[string]string{q.page(): "letter", "/console/jobs?name=jobs": "job"} {
		path := root.get(list).want(http.StatusOK, ">secret<", "!acquire permission").link(item)
		ask := root.get(path).want(http.StatusOK, "The element is empty", `id="confirm"`)
		reader.get(list).want(http.StatusOK, "needs the acquire permission", "!secret", "!Remove<", "!Send them back")
		p := reader.get(path).want(http.StatusOK, "The content is hidden", "!is empty", `!id="confirm"`)
		reader.post(path, url.Values{"csrf": {p.field("csrf")}, "form": {ask.field("form")}}).want(http.StatusForbidden, "no rule for reader")
	}
}

func TestConsoleSendsDeadLettersBackOnce(t *testing.T) {
	n := startConsole(t, nil, nil)
	q := n.newQueue("jobs", `"max_attempts": 1, "dead_letter": "dead"`)
	for range 5 {
		q.send("a")
		q.fail(q.receive(), "boom")
	}
	b := newBrowser(t, n.admin, nil)
	ask := b.get("/console/redrive?name=jobs")
	first := b.submit(ask, "count", "2").want(http.StatusOK, "2 of 2")
	if again, reloaded := b.submit(ask, "count", "2"), b.get(first.Request.URL.RequestURI()); again.body != first.body || reloaded.body != first.body {
		t.Errorf("the result was\n%s\nand is now\n%s\nand after a reload\n%s", first.body, again.body, reloaded.body)
	}
	b.get(q.page()).want(http.StatusOK, "Dead letters from this channel: 3.")
}

// The second request of a double click has the CSRF token of the old cookie, but may have the new cookie.
func TestConsoleSignsInAndOutTwice(t *testing.T) {
	n := startConsole(t, map[string]string{"root": allRights, "oncall": allRights}, nil)
	b := newBrowser(t, n.admin, nil)
	ask := b.get("/console/members")
	b.submit(ask, "token", tokenOf("root"))
	p := b.submit(ask, "token", tokenOf("root")).want(http.StatusOK, "healthy")
	b.submit(ask, "token", tokenOf("oncall")).want(http.StatusForbidden, "Nothing was done")
	b.post("/console/signout", url.Values{}).want(http.StatusForbidden, "Nothing was done")
	b.submit(p)
	b.submit(p).want(http.StatusOK, "<h1>Sign in")
}
