package machine_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/model"
	"coordd.dev/table"
)

const teamA, teamB quota.Client = "principal a", "principal b"

// newTeams returns a machine of the latest version with a session of teamA and one of teamB.
func newTeams(tb testing.TB) (r *harness, a, b core.SessionID) {
	return newTeamsAt(tb, machine.Version)
}

func newTeamsAt(tb testing.TB, version uint64) (r *harness, a, b core.SessionID) {
	r = newHarnessAt(tb, version)
	return r, r.openAs(teamA).Session, r.openAs(teamB).Session
}

func (r *harness) openAs(c quota.Client) machine.Event {
	_, events := r.apply(0, &machine.Attach{Instance: 1, Epoch: 1, TTL: 60 * minute, Client: c})
	return events[0]
}

func (r *harness) setLimit(c quota.Client, resource quota.Resource, n int64) {
	set := &machine.SetQuota{Client: c}
	set.Quota.Limits[resource] = n
	r.apply(0, set)
}

func (r *harness) wantUsed(c quota.Client, resource quota.Resource, want int64) {
	r.tb.Helper()
	if got := r.machine.Ledger().Usage(c, resource).Used; got != want {
		r.tb.Errorf("%q uses %d %s, want %d", c, got, resource, want)
	}
}

func (r *harness) wantCode(s core.SessionID, op machine.Op, want core.Code) {
	r.tb.Helper()
	if got := r.code(s, op); got != want {
		r.tb.Fatalf("%+v has the code %d, want %d", op, got, want)
	}
}

func mapOp(name string, verb table.Verb, key, value string) machine.Op {
	op := tableOp(verb, key, value)
	op.On.Name = name
	return op
}

func withIdleTimeout(op machine.Op, nanos int64) machine.Op {
	op.IdleTimeout = nanos
	return op
}

// The old limit of the cluster is one client's share, and the upgrade adds a reserve for the others.
func TestDefaultShare(t *testing.T) {
	testenv.System(t)
	for version, others := range map[uint64]core.Code{8: core.Limit, 9: core.Done} {
		r := newHarnessAt(t, version)
		a := []core.SessionID{r.openAs(teamA).Session, r.openAs(teamA).Session}
		for i := range table.MaxMaps {
			r.wantCode(a[i%2], mapOp(fmt.Sprint(i), table.Store, "k", ""), core.Done)
		}
		r.wantCode(a[0], mapOp("a", table.Store, "k", ""), core.Limit)
		r.wantCode(r.openAs(teamB).Session, mapOp("b", table.Store, "k", ""), others)
	}
}

// Rule Q1: what a client stores in the objects of another one counts to itself.
func TestBytesCountToTheirWriter(t *testing.T) {
	r, a, b := newTeams(t)
	const element, entry = 1 + channel.Overhead, 2 + table.Overhead
	r.setLimit(teamA, quota.ChannelBytes, 2*element)
	send := chanOp(sendArm("q", "x", 9))
	r.wantCode(b, send, core.Done)
	r.frame(a, send, send)
	refusal := r.frame(a, send)[0]
	got, _ := quota.DecodeUsage(refusal.Data)
	if want := (quota.Usage{Client: teamA, Resource: quota.ChannelBytes, Used: 2 * element, Limit: 2 * element}); refusal.Code != core.Limit || got != want {
		t.Errorf("the third element gets the code %d with %+v, want a limit with %+v", refusal.Code, got, want)
	}
	r.wantCode(b, send, core.Done)
	r.frame(a, chanOp(recvArm("q", 9)), chanOp(recvArm("q", 9)))
	r.wantUsed(teamA, quota.ChannelBytes, element)
	r.wantUsed(teamB, quota.Channels, 1)

	r.frame(b, mapOp("m", table.Store, "k", "v"))
	r.frame(a, mapOp("m", table.Store, "k", "w"))
	r.wantUsed(teamA, quota.MapBytes, entry)
	r.wantUsed(teamB, quota.MapBytes, 0)
	r.setLimit(teamA, quota.MapBytes, 1) // rule Q4
	r.wantCode(a, mapOp("m", table.Store, "k", "longer"), core.Limit)
	r.wantCode(a, mapOp("m", table.Store, "k", "x"), core.Done)
	r.wantCode(a, mapOp("m", table.Delete, "k", ""), core.Done)
	r.check()
}

// Rule Q2: two large clients leave room for small ones, and nobody locks out administrators or the nodes.
func TestReserveOfSessions(t *testing.T) {
	r, _, _ := newTeams(t)
	r.setLimit(quota.Cluster, quota.Sessions, 200)
	r.apply(0, &machine.SetQuota{Client: "admin", Quota: quota.Quota{Admin: true}})
	fill := func(c quota.Client, want int64, limit quota.Client) {
		t.Helper()
		e := r.openAs(c)
		for ; e.Type == machine.EventAttached; e = r.openAs(c) {
		}
		if u, _ := quota.DecodeUsage(e.Data); u.Client != limit {
			t.Errorf("%s is refused because of %+v, want the limit of %s", c, u, limit)
		}
		r.wantUsed(c, quota.Sessions, want)
	}
	fill(teamA, 100, teamA)
	fill(teamB, 80, quota.Cluster)
	for i := range 10 {
		fill(quota.Host(fmt.Sprint(i)), 2, quota.Cluster)
	}
	fill("late", 0, quota.Cluster)
	fill("admin", 100, "admin")
	fill(quota.Nodes, 100, quota.Nodes)
}

// quotaCommands returns the commands and ops that version 9 adds.
func quotaCommands() []machine.Command {
	return []machine.Command{
		&machine.SetQuota{Client: teamA, Quota: quota.Quota{Admin: true, Limits: quota.Amounts{quota.Sessions: 7, quota.ChannelBytes: 1 << 31}}},
		&machine.Attach{Instance: 7, Epoch: 1, TTL: minute, Client: teamA},
		&machine.Open{TTL: minute, Client: teamB},
		&machine.DeleteObjects{From: chanOf("a/x"), Prefix: "a/"},
		&machine.RevokeSessions{Client: teamA, From: 3, Last: 1 << 60, Now: true},
		&machine.Purge{Name: "q", Last: channel.ElementID{Channel: 2, Send: 300}, OnlyDelayed: true},
		&machine.RedriveLetter{Name: "q", ID: channel.ElementID{Channel: 3, Send: 1}},
		nextFrame(withIdleTimeout(permitsOp("s", 1, 4), minute), withIdleTimeout(tableOp(table.Store, "k", "v"), minute)),
	}
}

// Owners, quotas, idle timeouts and times are in snapshots. A restore keeps all of them except the quotas.
func TestGoldenNinthSnapshot(t *testing.T) {
	r := newHarnessAt(t, core.FirstVersion)
	r.apply(0, &machine.Upgrade{Version: core.VersionOfQuotas})
	a, b := r.openAs(teamA).Session, r.openAs(teamB).Session
	r.apply(ms, &machine.WallTime{Now: restoreTime}, quotaCommands()[0])
	for _, text := range []string{"acquire s 3/4", "send q/4 v codec=json", "recvack q", "do o", "lock x"} {
		r.frame(a, opOf(t, text))
	}
	r.frame(a, version6Ops()...)
	r.frame(a, withIdleTimeout(tableOp(table.Store, "k", "v"), minute), tokenOp("t"))
	r.frame(b, addOp("g", 1), machine.Op{Type: machine.OpLeave})
	_, text := checkGoldenFile(t, "snapshot-9", r.machine)

	restored := &harness{tb: t, machine: restoredCluster("new", machine.Version, text), index: 2}
	restored.check()
	restored.wantUsed(teamA, quota.Sessions, 0)
	restored.wantUsed(teamB, quota.WaitGroups, 1)
	for _, resource := range []quota.Resource{quota.Semaphores, quota.Limiters, quota.OnceBytes, quota.MapBytes, quota.ChannelBytes} {
		restored.wantUsed(teamA, resource, max(1, r.machine.Ledger().Usage(teamA, resource).Used))
	}
	restored.apply(int64(restored.machine.OpensAt()))
	restored.wantUsed(teamA, quota.Maps, 1)
	restored.apply(minute)
	restored.wantUsed(teamA, quota.Maps, 0)
}

// Random histories run under tiny quotas, with idle timeouts and cleanups. The usage always equals a new count, and a
// node that comes from a snapshot decides alike.
func TestQuotasInRandomHistories(t *testing.T) {
	refused := map[quota.Resource]bool{}
	for seed := range uint64(testenv.Size(1, int(*seeds/10))) {
		random := rand.New(rand.NewPCG(seed, 9))
		r, h := &harness{tb: t, machine: machine.New()}, newHistory(t, random.IntN, map[string]int{})
		r.apply(0, &machine.Upgrade{Version: machine.Version}, &machine.WallTime{Now: restoreTime})
		h.focus, h.onlyOldKinds = focus(seed%uint64(onRevocations+1)), false
		var twin *machine.Machine
		h.afterEntry = func(increment int64, commands []machine.Command) {
			addIdleTimeouts(commands)
			commands = append(slices.Clip(commands), drawOperatorCommand(random, r.machine))
			if r.index%10 == 1 {
				var err error
				if twin, err = machine.Restore(bytes.NewReader(writeSnapshot(t, r.machine))); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
			_, events := r.apply(increment, commands...)
			twin.Apply(r.index, increment, commands)
			if err := r.machine.Check(); err != nil || twin.Hash() != r.machine.Hash() {
				t.Fatalf("seed %d, entry %d: hashes %x and %x: %v\n%s", seed, r.index, twin.Hash(), r.machine.Hash(), err, model.FormatCommands(commands))
			}
			for _, e := range events {
				if u, ok := quota.DecodeUsage(e.Data); ok && e.Code == core.Limit {
					refused[u.Resource] = true
				}
			}
		}
		h.run(testenv.Size(60, 150))
	}
	if len(refused) < testenv.Size(1, 12) {
		t.Errorf("the histories have met only these quotas: %v", refused)
	}
}

func addIdleTimeouts(commands []machine.Command) {
	for _, c := range commands {
		if f, ok := c.(*machine.Frame); ok {
			for i := range f.Ops {
				if op := &f.Ops[i]; op.Type == machine.OpWait || op.Type == machine.OpMap {
					op.IdleTimeout = 1_000 * ms
				}
			}
		}
	}
}

func drawOperatorCommand(random *rand.Rand, m *machine.Machine) machine.Command {
	view, client := m.View(0), []quota.Client{teamA, teamB, quota.Nobody, quota.Cluster}[random.IntN(4)]
	for q := range view.Queues() {
		if letters := slices.Collect(view.Letters(chanOf(q.Name))); len(letters) > 0 && random.IntN(3) == 0 {
			return &machine.RedriveLetter{Name: q.Name, ID: letters[random.IntN(len(letters))].ID}
		}
		if jobs := slices.Collect(view.Jobs(chanOf(q.Name), channel.Cursor{})); random.IntN(10) == 0 {
			return &machine.RemoveJob{Name: q.Name, ID: jobs[random.IntN(len(jobs))].ID}
		}
		if random.IntN(20) == 0 {
			return view.PlanPurge(q.Name, random.IntN(2) == 0).Next
		}
	}
	switch n := random.IntN(60); {
	case n == 0:
		return view.PlanRevoke(client, random.IntN(2) == 0).Next
	case n <= core.NumKinds && core.Kind(n).Stored() && random.IntN(2) == 0:
		return deleteAll(view, core.Kind(n))
	case n <= core.NumKinds:
		return &machine.DeleteObjects{From: core.Object{Kind: core.Kind(n)}}
	}
	set := &machine.SetQuota{Client: client}
	for r := range quota.Quotas() {
		if r != quota.Sessions && random.IntN(4) == 0 { // the commands need their sessions
			set.Quota.Limits[r] = 1
		}
	}
	return set
}
