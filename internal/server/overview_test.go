package server_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// answerTo calls a method with a request in the text format. The call must succeed.
func answerTo[Req any, P interface {
	*Req
	proto.Message
}, Res any](t *testing.T, method func(context.Context, P, ...grpc.CallOption) (Res, error), request string) Res {
	t.Helper()
	response, err := method(t.Context(), parseText(t, P(new(Req)), request))
	if err != nil {
		t.Fatalf("%T{%s}: %v", P(nil), request, err)
	}
	return response
}

// foundText returns the names and the longest waits of a search, and its totals.
func foundText(r *coordv1.SearchObjectsResponse) string {
	var b strings.Builder
	for _, o := range r.GetObjects() {
		b.WriteString(o.GetSummary().GetName())
		if o.GetLongestWait() != nil {
			fmt.Fprint(&b, ":", o.GetLongestWait().AsDuration())
		}
		b.WriteString(" ")
	}
	return fmt.Sprintf("%s(%d, %d)", &b, r.GetTotal(), r.GetContended())
}

// The overview makes no entry, counts the time since the last one, and answers without a leader.
func TestOverviewOfIdleCluster(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		t := s.t
		overview, other := coordv1.NewOverviewServiceClient(n.conn), newScript(t, n.conn)
		for _, name := range []string{"a", "b", "C/x"} {
			s.do(`Lock names:"` + name + `"`)
		}
		s.do(`SetLimiter name:"api" rate:1 burst:100`)
		s.do(`TakeTokens name:"api" count:100`)
		other.park(`Lock names:"C/x"`)
		time.Sleep(time.Second)
		other.park(`Lock names:"b"`)
		entries := n.engine.numEntries()
		time.Sleep(3 * time.Second)
		for request, want := range map[string]string{
			``:                  "C/x:4s b:3s a api (4, 2)",
			`offset:1 limit:2`:  "b:3s a (4, 2)",
			`offset:9`:          "(4, 2)",
			`contains:"c/"`:     "C/x:4s (1, 1)",
			`prefix:"a"`:        "a api (2, 0)",
			`kind:KIND_LIMITER`: "api (1, 0)",
			fmt.Sprint(`session_id:`, other.lease.GetSessionId()): "C/x:4s b:3s (2, 2)",
		} {
			if got := foundText(answerTo(t, overview.SearchObjects, request)); got != want {
				t.Errorf("{%s} finds %s, want %s", request, got, want)
			}
		}
		tokens := func() float64 {
			return answerTo(t, overview.GetObject, `kind:KIND_LIMITER name:"api"`).GetExplanation().GetDescription().GetTokens()
		}
		sessions := answerTo(t, overview.SearchSessions, `contains:"HOST-A" limit:1`)
		first := sessions.GetSessions()[0]
		if tokens() != 4 || sessions.GetTotal() != 2 || first.GetHolds() != 3 || first.GetRemaining().AsDuration() != time.Hour-4*time.Second {
			t.Errorf("the limiter has %v tokens, and the sessions are %v", tokens(), sessions)
		}
		if n.engine.numEntries() != entries {
			t.Error("the overview has made an entry")
		}

		n.engine.follow("")
		time.Sleep(time.Minute)
		if got := foundText(answerTo(t, overview.SearchObjects, ``)); got != "C/x:1s b:0s a api (4, 2)" || tokens() != 1 {
			t.Errorf("without a leader the search finds %s and the limiter has %v tokens, want the times of the last entry", got, tokens())
		}
	})
}

func TestOverviewOfClosedNodeWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNodeInState(t, raftstore.State{}, func(cfg *server.Config, _ *raftstore.Config) { cfg.AwaitRestore = true })
		overview := coordv1.NewOverviewServiceClient(n.conn)
		wantText(t, answerTo(t, overview.SearchObjects, ``), ``)
		wantText(t, answerTo(t, overview.SearchSessions, `session_id:7`), ``)
		wantText(t, answerTo(t, overview.GetContention, ``), ``)
		wantText(t, answerTo(t, overview.GetActivity, ``), `interval{seconds:30}`)
		wantText(t, answerTo(t, overview.GetObject, `kind:KIND_LOCK name:"x"`).GetExplanation(), `description{kind:KIND_LOCK name:"x"}`)
		if self := answerTo(t, overview.SurveyMembers, ``).GetMembers()[0]; !self.GetAnswers() || self.GetProblem() != "no leader is known" {
			t.Errorf("the node says %v about itself", self)
		}
	})
}

func TestOverviewRefusesBadArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		const lock = `kind:KIND_LOCK name:"x" `
		for _, c := range []struct {
			method        string
			request       proto.Message
			text, message string
		}{
			{"SearchObjects", new(coordv1.SearchObjectsRequest), `kind:99`, "kind 99 is not known"},
			{"SearchObjects", new(coordv1.SearchObjectsRequest), `offset:-1`, "offset is -1; choose 0 or more"},
			{"SearchObjects", new(coordv1.SearchObjectsRequest), `limit:201`, "limit is 201; choose a value from 1 to 200"},
			{"SearchSessions", new(coordv1.SearchSessionsRequest), `limit:-1`, "limit is -1; choose a value from 1 to 200"},
			{"GetContention", new(coordv1.GetContentionRequest), `kind:-1`, "kind -1 is not known"},
			{"GetObject", new(coordv1.GetObjectRequest), `name:"x"`, "kind is missing"},
			{"GetObject", new(coordv1.GetObjectRequest), `kind:KIND_LOCK`, "name must be 1 to 256 bytes"},
			{"GetObject", new(coordv1.GetObjectRequest), lock + `waiter_offset:-1`, "waiter_offset is -1"},
			{"GetObject", new(coordv1.GetObjectRequest), lock + `waiter_limit:101`, "waiter_limit is 101; choose a value from 1 to 100"},
			{"GetObject", new(coordv1.GetObjectRequest), lock + `history_limit:201`, "history_limit is 201; choose a value from 1 to 200"},
		} {
			err := n.conn.Invoke(t.Context(), "/coord.v1.OverviewService/"+c.method, parseText(t, c.request, c.text), new(emptypb.Empty))
			if rpcerror.ReasonOf(err) != coordv1.Reason_REASON_INVALID || !strings.Contains(err.Error(), c.message) {
				t.Errorf("%s{%s}: %v, want INVALID with %q", c.method, c.text, err, c.message)
			}
		}
	})
}

// The expected waits of a later page count the waiters ahead of it.
func TestGetObjectPages(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		t := s.t
		overview := coordv1.NewOverviewServiceClient(n.conn)
		for i := range 3 {
			s.do(fmt.Sprintf(`Lock request_id:"l%d" names:"x" note:"past %d"`, i, i))
			s.do(fmt.Sprintf(`Acquire request_id:"s%d" name:"x" count:2 limit:2`, i))
			time.Sleep(10 * time.Second)
			s.do(fmt.Sprintf(`Unlock request_id:"l%d"`, i))
			s.do(fmt.Sprintf(`Release hold:"s%d"`, i))
		}
		s.do(`Lock names:"x"`)
		s.do(`Acquire name:"x" count:2 limit:2`)
		s.do(`SetLimiter name:"x" rate:1 burst:5`)
		s.do(`TakeTokens name:"x" count:5`)
		for i := range 6 {
			s.park(fmt.Sprintf(`Lock names:"x" note:"%d" shared:%t`, i, i == 1 || i == 2))
			s.park(fmt.Sprintf(`Acquire name:"x" count:1 limit:2 note:"%d"`, i))
			s.park(fmt.Sprintf(`TakeTokens name:"x" count:2 note:"%d"`, i))
		}
		for _, kind := range []coordv1.Kind{coordv1.Kind_KIND_LOCK, coordv1.Kind_KIND_SEMAPHORE, coordv1.Kind_KIND_LIMITER} {
			want := n.explain(kind, "x")
			want.Description.Waiters, want.ExpectedWaits = want.GetDescription().GetWaiters()[4:], want.GetExpectedWaits()[4:]
			if got := answerTo(t, overview.GetObject, fmt.Sprintf(`kind:%v name:"x" waiter_offset:4`, kind)).GetExplanation(); !proto.Equal(got, want) {
				t.Errorf("the last page is\n%v, want\n%v", got, want)
			}
		}
		got := answerTo(t, overview.GetObject, `kind:KIND_LOCK name:"x" history_limit:2 waiter_limit:1`)
		if past := got.GetHistory(); len(past) != 2 || past[0].GetNote() != "past 2" || !past[0].GetEnded().AsTime().Equal(got.GetNow().AsTime()) ||
			got.GetExplanation().GetHoldTimes().GetCount() != 3 || len(got.GetExplanation().GetExpectedWaits()) != 1 {
			t.Errorf("got %v, want one waiter and the last 2 of 3 holds", got)
		}
	})
}

// Dead letters are counted by their channel, and shown only to those who may read the dead-letter channel.
func TestOverviewOfDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()), principalJSON("team", ruleJSON("*", "team/*", "read", "")))
		s := newScript(t, n.as("root"))
		s.do(`Send name:"dead" capacity:3`)                           // not a dead letter
		for i, name := range []string{"team/a", "team/b", "team/a"} { // the last one has to wait aside
			s.do(fmt.Sprintf(`SetRetryPolicy name:%q capacity:5 policy{dead_letter:"dead"}`, name))
			s.do(fmt.Sprintf(`Send name:%q`, name))
			s.do(fmt.Sprintf(`Receive request_id:"%d" name:%q acknowledge:true`, i, name))
			s.do(fmt.Sprintf(`Nack delivery:"%d" permanent:true reason:"reason %d"`, i, i))
		}
		for who, want := range map[string]string{"root": `"dead" 2 1, 2 ["reason 0" "reason 2"]`, "team": `"" 0 0, 0 []`} {
			overview := coordv1.NewOverviewServiceClient(n.as(who))
			found, object := answerTo(t, overview.SearchObjects, `prefix:"team/"`).GetObjects(), answerTo(t, overview.GetObject, `kind:KIND_CHAN name:"team/a"`)
			var reasons []string
			for _, letter := range object.GetFirstDeadLetters() {
				reasons = append(reasons, letter.GetReason())
			}
			got := fmt.Sprintf("%q %d %d, %d %q", found[0].GetDeadLetter(), found[0].GetDeadLetters(), found[1].GetDeadLetters(), object.GetDeadLetters(), reasons)
			if got != want {
				t.Errorf("%s sees %s, want %s", who, got, want)
			}
		}
	})
}

func TestSearchListsStuckQueuesFirst(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`Lock names:"a"`)
		s.do(`Send name:"jobs" capacity:3`)
		time.Sleep(2 * time.Second)
		if got := foundText(answerTo(s.t, coordv1.NewOverviewServiceClient(n.conn).SearchObjects, ``)); got != "jobs a (2, 0)" {
			s.t.Errorf("the search finds %s, want the channel first", got)
		}
	})
}

func TestOverviewHidesLimiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rules []string
		for kind := range strings.FieldsSeq("lock semaphore election waitgroup once cond map channel") {
			rules = append(rules, ruleJSON(kind, "*", "read", ""))
		}
		n := startSecured(t, principalJSON("root", allRights()), principalJSON("old", strings.Join(rules, ",")))
		s := newScript(t, n.as("root"))
		s.do(`SetLimiter name:"secret" rate:0 burst:1`)
		s.do(`TakeTokens name:"secret"`)
		s.park(`TakeTokens name:"secret" note:"secret"`)
		s.do(`Lock names:"public"`)
		s.park(`Lock names:"public"`)
		for who, want := range map[string]int64{"root": 2, "old": 1} {
			overview := coordv1.NewOverviewServiceClient(n.as(who))
			found, graph := answerTo(t, overview.SearchObjects, ``), answerTo(t, overview.GetContention, ``)
			if found.GetTotal() != want || found.GetContended() != want || graph.GetContended() != want || strings.Contains(fmt.Sprint(found, graph), "secret") != (want == 2) {
				t.Errorf("%s gets %v and %v", who, found, graph)
			}
		}
	})
}

func TestSearchSessionsNeedsOnlyItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()))
		id := newUnaryClient(t, n.as("root")).lease.GetSessionId()
		n.writeCredentials(principalJSON("one", ruleJSON("session", fmt.Sprintf("%016x", id), "read", "")))
		time.Sleep(time.Minute)
		overview := coordv1.NewOverviewServiceClient(n.as("one"))
		if got := answerTo(t, overview.SearchSessions, fmt.Sprint("session_id:", id)); got.GetTotal() != 1 || got.GetSessions()[0].GetWho().GetName() != "billing" {
			t.Errorf("got %v, want the session", got)
		}
		for _, other := range []uint64{0, id + 1} {
			_, err := overview.SearchSessions(t.Context(), &coordv1.SearchSessionsRequest{SessionId: other})
			wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		}
	})
}

// Clients that open a session for each call are recognized by their metadata. These two are in containers
// with the same host name and pid.
func TestContentionOfSessionsPerCall(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		t := s.t
		call := func(client, lock string) {
			opened := answerTo(t, n.sessions.OpenSession, fmt.Sprintf(
				`ttl{seconds:60} who{metadata{key:"host" value:"h"} metadata{key:"pid" value:"1"} metadata{key:"client" value:%q}}`, client))
			(&script{t: t, conn: n.conn, lease: opened.GetLease()}).park(fmt.Sprintf(`Lock names:%q note:%q`, lock, client))
			time.Sleep(time.Second)
		}
		call("A", "x")
		call("B", "y")
		call("A", "y")
		call("B", "x")
		if got := answerTo(t, coordv1.NewOverviewServiceClient(n.conn).GetContention, ``); got.GetCycles() != 0 {
			t.Errorf("a cycle of one second is marked: %v", got)
		}
		time.Sleep(time.Second)
		got := answerTo(t, coordv1.NewOverviewServiceClient(n.conn).GetContention, ``)
		var edges []string
		for _, e := range got.GetEdges() {
			edges = append(edges, fmt.Sprintf("%s %s %t %s %v %d", got.GetClients()[e.GetClient()].GetWho().GetMetadata()["client"], e.GetNote(),
				e.GetHolds(), got.GetObjects()[e.GetObject()].GetName(), e.GetFor().AsDuration(), e.GetCycle()))
		}
		const want = "B B true y 4s 1, A A false y 3s 1, A A true x 5s 1, B B false x 2s 1"
		if text := strings.Join(edges, ", "); text != want || got.GetCycles() != 1 || len(got.GetClients()) != 2 {
			t.Errorf("the edges are %s in %v, want %s", text, got, want)
		}
	})
}

func TestRefusedDeadlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()), principalJSON("team", ruleJSON("*", "team/*", "read", "")))
		refuse := func(instance uint64, x, y string) {
			a, b := n.newStreamClientAs("root", instance), n.newStreamClientAs("root", instance+1)
			wait := func(c *streamClient, held, name string) uint64 {
				op := lockOp(name)
				op.GetWait().Lineage = []*coordv1.NamedHold{{SessionId: c.id, Seq: 1, Site: held + ".go:1"}}
				op.GetWait().Note, op.GetWait().Site = "about "+name, name+".go:2"
				return c.send(op)
			}
			a.mustLock(x)
			b.mustLock(y)
			wait(a, x, y)
			synctest.Wait()
			b.wantOutcome(wait(b, y, x), coordv1.Code_CODE_DEADLOCK)
			time.Sleep(time.Second)
		}
		refuse(1, "team/x", "secret/a")
		refuse(3, "secret/b", "secret/c")
		root := coordv1.NewOverviewServiceClient(n.as("root"))
		if all := answerTo(t, root.GetContention, ``).GetRefused(); len(all) != 2 || all[0].GetWaits()[0].GetWants().GetName() != "secret/b" ||
			!proto.Equal(all[1].GetAgo(), durationpb.New(2*time.Second)) {
			t.Errorf("root sees %v, want both deadlocks, the latest first", all)
		}
		got := answerTo(t, coordv1.NewOverviewServiceClient(n.as("team")).GetContention, `prefix:"team/"`)
		if text := fmt.Sprint(got); len(got.GetRefused()) != 1 || strings.Contains(text, "secret") || !strings.Contains(text, "about team/x") {
			t.Errorf("the team sees %s, want one deadlock without secrets", text)
		}
		time.Sleep(time.Hour)
		if old := answerTo(t, root.GetContention, ``).GetRefused(); len(old) != 0 {
			t.Errorf("after an hour there are %v", old)
		}
	})
}

func TestGetActivity(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		t := s.t
		s.do(`Lock request_id:"first" names:"x"`)
		s.park(`Lock names:"x" wait_limit{seconds:600}`)
		time.Sleep(70 * time.Second)
		s.do(`Unlock request_id:"first"`)
		s.do(`Lock names:"y"`)
		got := answerTo(t, coordv1.NewOverviewServiceClient(n.conn).GetActivity, ``).GetIntervals()
		if len(got) != 3 || got[0].GetGrants() != 1 {
			t.Fatalf("got %v, want three intervals, with a grant in the first", got)
		}
		got[1].Start, got[2].Start = nil, nil
		// The leader commits an empty entry every 4 s, because the session has a lease.
		wantText(t, got[1], `covered{seconds:30} commits:7 waiting:1 mean_wait{} longest_wait{}`)
		wantText(t, got[2], `covered{seconds:10} commits:5 grants:2 waiting:1 mean_wait{seconds:35} longest_wait{seconds:70}`)
	})
}
