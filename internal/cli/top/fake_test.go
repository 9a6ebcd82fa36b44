package top

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// A fakeNode answers each method with a message in the text format, or with an error.
type fakeNode struct {
	grpc.ClientConnInterface
	answers  map[string]string
	failures map[string]error
	requests map[string]proto.Message // the last one of each method
}

func (n *fakeNode) Invoke(_ context.Context, fullMethod string, request, response any, _ ...grpc.CallOption) error {
	method := path.Base(fullMethod)
	n.requests[method], _ = request.(proto.Message)
	if err := n.failures[method]; err != nil {
		return err
	}
	message, _ := response.(proto.Message)
	err := prototext.Unmarshal([]byte(n.answers[method]), message)
	if search, ok := request.(*coordv1.SearchObjectsRequest); ok && search.GetKind() != coordv1.Kind_KIND_UNSPECIFIED {
		r, _ := response.(*coordv1.SearchObjectsResponse)
		r.Objects = slices.DeleteFunc(r.GetObjects(), func(f *coordv1.FoundObject) bool { return f.GetSummary().GetKind() != search.GetKind() })
		r.Total, r.Contended = int64(len(r.GetObjects())), 0
	}
	return err
}

// A fakeCluster tries its nodes in order.
type fakeCluster struct {
	nodes    []*fakeNode
	redrives []string
}

func (c *fakeCluster) Read(ctx context.Context, call Call) (err error) {
	for _, n := range c.nodes {
		if err = call(ctx, n); status.Code(err) != codes.Unavailable {
			return err
		}
	}
	return errors.New("no node answers")
}

func (c *fakeCluster) Discover(*coordv1.StatusResponse) {}

func (c *fakeCluster) Change(ctx context.Context, call Call) error { return c.Read(ctx, call) }

func (c *fakeCluster) Redrive(_ context.Context, channel, deadLetter string, count int64) (int64, error) {
	c.redrives = append(c.redrives, fmt.Sprintf("%d from %s to %s", count, deadLetter, channel))
	return count, nil
}

// newNode returns a node of a busy cluster. Every text that a client could choose ends with suffix.
func newNode(suffix string) *fakeNode {
	n := &fakeNode{answers: map[string]string{}, failures: map[string]error{}, requests: map[string]proto.Message{}}
	who := func(name, host string) string {
		return fmt.Sprintf(`who {name: "%s$" metadata {key: "host" value: "%s$"} metadata {key: "pid" value: "7"}}`, name, host)
	}
	quoted := fmt.Sprintf("%q", suffix)
	for method, text := range busyCluster {
		text = strings.NewReplacer("ANN", who("billing", "ann"), "BOB", who("backup", "bob"), "EVE", who("cron", "eve")).Replace(text)
		n.answers[method] = strings.ReplaceAll(text, "$", quoted[1:len(quoted)-1])
	}
	return n
}

var busyCluster = map[string]string{
	"Status": `cluster_id: "c1" node_id: "i1" node_name: "n1$" leader_id: "i2" ready: true applied_index: 900
		members {id: "i1" name: "n1$"} members {id: "i2" name: "n2$"} counts {sessions: 3 holds: 1200 waiters: 4}`,
	"SearchObjects": `total: 4 contended: 2
		objects {session_holds: true longest_wait {seconds: 125} summary {kind: KIND_LOCK name: "deploy/production/eu-west/database$" holders: 1 waiting: 2
			holder {session_id: 10 seq: 3 token: 41 ANN note: "release 1.4$" for {seconds: 300} ttl {seconds: 15}}}}
		objects {session_waits: true longest_wait {seconds: 3} summary {kind: KIND_LIMITER name: "api$" waiting: 1 bucket {rate: 10 burst: 20} tokens: -4}}
		objects {session_holds: true summary {kind: KIND_SEMAPHORE name: "ビルド$" holders: 2 limit: 4 held: 3 holder {session_id: 11 BOB for {seconds: 9}}}}
		objects {session_holds: true dead_letter: "jobs.dead$" dead_letters: 2 summary {kind: KIND_CHAN name: "jobs$" limit: 100 held: 7 delayed: 1 stored: true}
			queue {ready: 6 delayed: 1 dead_letter: "jobs.dead$" dead_letters: 2 oldest_age {seconds: 200}}}`,
	"GetObject": `now {seconds: 1000}
		explanation {
			hold_times {count: 12 median {seconds: 40} p90 {seconds: 90} longest {seconds: 200}}
			expected_waits {seconds: 10} expected_waits {seconds: 50} expected_wait_of_next {seconds: 90}
			description {kind: KIND_LOCK waiting: 2
				holders {session_id: 10 seq: 3 token: 41 ANN note: "release 1.4$" for {seconds: 300} ttl {seconds: 15} renewed {seconds: 2}}
				waiters {session_id: 11 seq: 1 BOB for {seconds: 125} priority: 5 group: "night$"}
				waiters {session_id: 12 seq: 1 EVE for {seconds: 4} shared: true value: "v$"}}}
		history {session_id: 11 BOB revision: 8 held {seconds: 40} end_reason: END_REASON_RELEASED ended {seconds: 700}}
		history {session_id: 9 EVE revision: 5 held {seconds: 200} end_reason: END_REASON_EXPIRED ended {seconds: 600}}`,
	"SearchSessions": `total: 2
		sessions {session_id: 10 ANN ttl {seconds: 15} remaining {seconds: 13} holds: 2 waits: 1}
		sessions {session_id: 11 BOB ttl {seconds: 15} remaining {seconds: 4} holds: 1 revoked: true}`,
	"GetContention": `contended: 2 cycles: 1
		clients {session_id: 10 ANN} clients {session_id: 11 BOB} clients {session_id: 12 EVE}
		objects {kind: KIND_LOCK name: "a$" holders: 1 waiting: 2 longest_wait {seconds: 9}}
		objects {kind: KIND_LOCK name: "b$" holders: 1 waiting: 1 longest_wait {seconds: 8}}
		edges {client: 0 object: 0 holds: true session_id: 10 for {seconds: 20} cycle: 1}
		edges {client: 1 object: 1 holds: true session_id: 11 for {seconds: 19} cycle: 1}
		edges {client: 1 object: 0 session_id: 11 for {seconds: 9} cycle: 1}
		edges {client: 0 object: 1 session_id: 10 for {seconds: 8} cycle: 1}
		edges {client: 2 object: 0 session_id: 12 note: "report$" for {seconds: 2}}
		refused {ago {seconds: 70}
			waits {session_id: 12 EVE holds {kind: KIND_LOCK name: "x$"} wants {kind: KIND_LOCK name: "y$" site: "job.go:12$"}}
			waits {session_id: 11 BOB holds {kind: KIND_LOCK name: "y$"} wants {kind: KIND_LOCK name: "x$"}}}`,
	"SurveyMembers": `
		members {answers: true applied_index: 900 lag: 2 member {name: "n1$" voter: true client_address: "10.0.0.1:7600" peer_address: "10.0.0.1:7601"}}
		members {answers: true applied_index: 902 member {name: "n2$" voter: true leader: true client_address: "10.0.0.2:7600" peer_address: "10.0.0.2:7601"}}
		members {problem: "connection refused$" member {name: "n3$" peer_address: "10.0.0.3:7601"}}`,
	"GetActivity": `interval {seconds: 30}
		intervals {covered {seconds: 30} commits: 300 grants: 30 waiting: 1 longest_wait {seconds: 1}}
		intervals {covered {seconds: 30}} intervals {covered {seconds: 30}}
		intervals {covered {seconds: 30} commits: 900 grants: 600 waiting: 8 longest_wait {seconds: 12}}
		intervals {covered {seconds: 30} commits: 900 grants: 600 waiting: 2}
		intervals {covered {seconds: 30} commits: 450 grants: 150 waiting: 4 longest_wait {seconds: 3}}
		intervals {covered {seconds: 15}}`,
	"RevokeHold": `ends_within {seconds: 15} other_objects: 2 session_revoked: true`,
}

// A user sits in front of a model, and does for it what the loop does.
type user struct {
	*model
	t       *testing.T
	cluster *fakeCluster
	node    *fakeNode // the first one
}

func newUser(t *testing.T, c Config, nodes ...*fakeNode) *user {
	t.Helper()
	cluster := &fakeCluster{nodes: nodes}
	c.Cluster = cluster
	first, err := read(t.Context(), cluster, c.newQuery(viewObjects))
	if err != nil {
		t.Fatal(err)
	}
	u := &user{newModel(c, first, time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)), t, cluster, nodes[0]}
	u.width, u.height = 80, 24
	return u
}

// types presses keys that are separated by spaces. Reads and actions end before the next key.
func (u *user) types(keys string) {
	for k := range strings.FieldsSeq(keys) {
		if u.press(key(k)) == requestAction {
			u.finishAction(u.acting.carryOut(u.t.Context(), u.cluster))
		}
		u.waits(0)
	}
}

// waits lets time pass, and carries out the reads that are due then.
func (u *user) waits(d time.Duration) {
	u.now = u.now.Add(d)
	for q, due := u.startRead(); due; q, due = u.startRead() {
		s, err := read(u.t.Context(), u.cluster, q)
		u.finishRead(q, s, err)
	}
	u.frame()
}

func (u *user) screen() string {
	var b strings.Builder
	for _, l := range u.frame() {
		b.WriteString(strings.TrimRight(l.text, " ") + "\n")
	}
	return b.String()
}

// sees checks that the screen has texts, wherever its lines break. A text that begins with ! must be missing.
func (u *user) sees(texts ...string) {
	u.t.Helper()
	words := strings.Join(strings.Fields(u.screen()), " ")
	for _, text := range texts {
		if missing, negated := strings.CutPrefix(text, "!"); strings.Contains(words, missing) == negated {
			u.t.Fatalf("want %q on the screen:\n%s", text, u.screen())
		}
	}
}

// sent checks the last request of a method. An empty want says that there was none.
func (u *user) sent(method, want string) {
	u.t.Helper()
	got := u.node.requests[method]
	if got == nil || want == "" {
		if got != nil || want != "" {
			u.t.Fatalf("%s: got %v, want %q", method, got, want)
		}
		return
	}
	expected := got.ProtoReflect().New().Interface()
	if err := prototext.Unmarshal([]byte(want), expected); err != nil || !proto.Equal(got, expected) {
		u.t.Fatalf("%s: got %v, want %s (%v)", method, got, want, err)
	}
}

// changes edits an answer of the first node.
func (u *user) changes(method string, oldNew ...string) {
	u.node.answers[method] = strings.NewReplacer(oldNew...).Replace(u.node.answers[method])
}
