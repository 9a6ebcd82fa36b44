package server_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/replica"
)

const joinMail = `Acquire request_id:"permit" name:"mail" limit:2 group:"coordd:shards"`

func takeShard(shard int) string {
	return fmt.Sprintf(`Campaign request_id:"%d" name:"mail/%[1]d" note:"one of 2 shards"`, shard)
}

func TestOverviewGroupsShards(t *testing.T) {
	runScript(t, func(n *node, a *script) {
		t := a.t
		overview, b := coordv1.NewOverviewServiceClient(n.conn), newScript(t, n.conn)
		finds := func(request, want string) []*coordv1.FoundObject {
			t.Helper()
			r := answerTo(t, overview.SearchObjects, request)
			if got := foundText(r); got != want {
				t.Fatalf("{%s} finds %s, want %s", request, got, want)
			}
			return r.GetObjects()
		}
		a.do(`Lock names:"x"`)
		a.park(`Lock names:"x"`)
		a.do(`Campaign name:"mail/2"`)
		a.do(joinMail)
		a.do(takeShard(0))
		wantText(t, finds(`group_shards:true`, "mail x:0s mail/2 (3, 1)")[0].GetShards(), `unowned:1 workers:1`)
		for offset, want := range []string{"mail ", "x:0s ", "mail/2 ", ""} {
			finds(fmt.Sprint(`group_shards:true limit:1 offset:`, offset), want+"(3, 1)")
		}
		finds(``, "x:0s mail mail/0 mail/2 (4, 1)")
		finds(`group_shards:true contains:"l/0"`, "mail/0 (1, 0)")
		finds(`group_shards:true prefix:"mail/"`, "mail/0 mail/2 (2, 0)")
		if o := finds(`group_shards:true kind:KIND_SEMAPHORE`, "mail (1, 0)")[0]; o.GetShards() != nil {
			t.Errorf("a search for semaphores tells about elections: %v", o)
		}

		b.do(joinMail)
		b.do(takeShard(1) + ` lock_delay{seconds:30}`)
		wantText(t, finds(`group_shards:true`, "x:0s mail mail/2 (3, 1)")[1].GetShards(), `workers:2`)

		var snapshot bytes.Buffer
		if err := n.replica.Snapshot().Persist(&snapshot); err != nil {
			t.Fatal(err)
		}
		restarted := replica.New()
		if err := restarted.Restore(&snapshot); err != nil || !slices.Equal(restarted.ShardSets(), []string{"mail"}) {
			t.Errorf("after a restart the sets are %q (%v)", restarted.ShardSets(), err)
		}

		time.Sleep(time.Hour + time.Second) // all leases end, and the lock-delay goes on
		wantText(t, finds(`group_shards:true`, "mail (1, 0)")[0].GetShards(), `unowned:2`)
		time.Sleep(time.Minute)
		wantText(t, finds(`group_shards:true`, "mail (1, 0)")[0].GetShards(), `unowned:2`)

		c := newScript(t, n.conn)
		c.do(`DeleteObject kind:KIND_SEMAPHORE name:"mail"`)
		c.do(`Acquire name:"mail" limit:2`)
		if o := finds(`group_shards:true`, "mail (1, 0)")[0]; o.GetShards() != nil {
			t.Errorf("a new semaphore with the name of a deleted set is %v", o)
		}
	})
}

func TestWorkersAreInNoCycle(t *testing.T) {
	runScript(t, func(n *node, a *script) {
		t := a.t
		overview, b, c := coordv1.NewOverviewServiceClient(n.conn), newScript(t, n.conn), newScript(t, n.conn)
		for i, s := range []*script{a, b} {
			s.do(joinMail)
			s.do(takeShard(i))
		}
		a.park(takeShard(1))
		b.park(takeShard(0))
		c.park(joinMail)
		time.Sleep(3 * time.Second)
		graph := answerTo(t, overview.GetContention, ``)
		graph.Index = 0
		wantText(t, graph, `worker_waits:3`)
		if got := answerTo(t, overview.GetContention, `prefix:"other"`); got.GetWorkerWaits() != 0 {
			t.Errorf("another prefix has %v", got)
		}
		found := answerTo(t, overview.SearchObjects, `group_shards:true`)
		wantText(t, found.GetObjects()[0].GetShards(), `workers:2 standbys:1`)

		c.park(`Campaign name:"mail/1"`)
		graph = answerTo(t, overview.GetContention, ``)
		if found.GetTotal() != 1 || graph.GetContended() != 1 || graph.GetObjects()[0].GetWaiting() != 1 || graph.GetEdges()[1].GetSessionId() != c.lease.GetSessionId() {
			t.Errorf("got %v and %v, want one set, and the wait of a plain candidate", found, graph)
		}
	})
}

func TestOwnersNeedTheRightToAllShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()),
			principalJSON("part", ruleJSON("semaphore", "mail", "read", "")+","+ruleJSON("election", "mail/0", "read", "")))
		s := newScript(t, n.as("root"))
		s.do(joinMail)
		s.do(takeShard(1))
		for who, want := range map[string]int{"root": 1, "part": 0} {
			got := answerTo(t, coordv1.NewOverviewServiceClient(n.as(who)).GetObject, `kind:KIND_SEMAPHORE name:"mail" group_shards:true`).GetShards()
			if len(got.GetElections()) != want || got.GetHidden() != (want == 0) {
				t.Errorf("%s gets %v", who, got)
			}
		}
	})
}
