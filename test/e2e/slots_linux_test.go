package e2e

import (
	"context"
	"maps"
	"os/exec"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Commands run under `coordctl sem` while holders and leaders are killed and the limit changes. Each must
// find the lowest numbers in COORD_SLOT that no running command has. The test needs Linux, where a command
// ends together with a coordctl that is killed.
func TestSlotsOfCommands(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	s := &slotHolders{t: t, cluster: c, holders: map[string]*testenv.Process{}}
	shortLease := "--ttl=" + shortTTL.String()

	t.Log("a holder and the leader are killed, and two waiters share the slots of that holder")
	s.expect(s.start(ctx), "0")
	s.expect(s.start(ctx, "--count=2"), "1,2")
	s.expect(s.start(ctx), "3")
	s.finish("1")
	s.expect(s.start(ctx, "--count=2", shortLease), "1,2")
	s.kill("1")
	next := s.start(ctx)
	killLeader(ctx, t, c)
	s.expect(next, "1")
	s.expect(s.start(ctx), "2")

	t.Log("a higher limit gives new slots to a waiter")
	next = s.start(ctx, "--count=2", "--group=a")
	waitForWaiters(ctx, t, c, 1)
	s.resize(ctx, "7")
	s.expect(next, "4,5")
	s.expect(s.start(ctx, shortLease), "6")

	t.Log("slots above a lower limit stay with their holder, and free ones there are not granted again")
	s.kill("6")
	s.resize(ctx, "4")
	next = s.start(ctx, "--group=b")
	waitForWaiters(ctx, t, c, 1)
	s.finish("1")
	s.finish("2")
	killLeader(ctx, t, c)
	s.finish("3")
	s.expect(next, "1")

	t.Log("when the limit rises again, the slots that are still held are left out")
	next = s.start(ctx, "--count=4")
	waitForWaiters(ctx, t, c, 1)
	s.resize(ctx, "8")
	s.expect(next, "2,3,6,7")

	for slot := range s.holders {
		s.finish(slot)
	}
	waitUntilEmpty(ctx, t, c)
}

// slotHolders knows which commands run with which slots of a semaphore.
type slotHolders struct {
	t       *testing.T
	cluster *daemons.Cluster
	holders map[string]*testenv.Process // by slot
}

// start asks for permits for a command that prints its slots, and runs until the test ends it.
func (s *slotHolders) start(ctx context.Context, flags ...string) *testenv.Process {
	s.t.Helper()
	args := append([]string{"--timeout=60s", "sem", "--limit=4", "--ttl=1m"}, flags...)
	args = append(args, "gpu", "--", "sh", "-c", `echo "slots $COORD_SLOT"; read line`)
	return startClient(s.t, s.cluster, exec.CommandContext(ctx, coordctlBinary(s.t), args...))
}

// expect waits until the command of p runs, and checks its slots.
func (s *slotHolders) expect(p *testenv.Process, want string) {
	s.t.Helper()
	got := p.Expect("slots ")
	for slot := range strings.SplitSeq(got, ",") {
		if s.holders[slot] != nil {
			s.t.Errorf("two commands have slot %s", slot)
		}
		s.holders[slot] = p
	}
	if got != want {
		s.t.Fatalf("COORD_SLOT is %q, want %q", got, want)
	}
}

// finish lets the command with a slot end. Its exit code shows that it has had its permits all the time.
func (s *slotHolders) finish(slot string) {
	s.t.Helper()
	s.holders[slot].Send("")
	testenv.Must(s.t, s.awaitExit(s.holders[slot]))
}

// kill kills the coordctl that holds a slot. The cluster keeps its permits until the lease ends.
func (s *slotHolders) kill(slot string) {
	s.t.Helper()
	testenv.Must(s.t, s.holders[slot].Cmd.Process.Kill())
	_ = s.awaitExit(s.holders[slot]) // the error names the signal
}

// awaitExit waits for the end of coordctl, and for that of the command, which shares its output.
func (s *slotHolders) awaitExit(p *testenv.Process) error {
	if p.Out.Scan() {
		s.t.Errorf("a command that should have ended printed %q", p.Out.Text())
	}
	maps.DeleteFunc(s.holders, func(_ string, holder *testenv.Process) bool { return holder == p })
	return p.Cmd.Wait()
}

func (s *slotHolders) resize(ctx context.Context, limit string) {
	s.t.Helper()
	if out, err := coordctl(ctx, s.t, s.cluster, "sem", "--resize", limit, "gpu"); err != nil {
		s.t.Fatalf("resize to %s: %v\n%s", limit, err, out)
	}
}
