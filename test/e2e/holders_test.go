package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// A client is stopped for longer than its TTL. When it goes on, its first call knows that the hold
// is lost.
func TestStoppedClientLosesItsHold(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	p := startRole(ctx, t, c, "lose")
	session := p.expect("session ")
	token := p.expect("token ")

	must(t, p.cmd.Process.Signal(syscall.SIGSTOP))
	stopped := time.Now()
	next := lock(ctx, t, dial(ctx, t, c), "lost")
	t.Logf("the next client got the lock %v after the stop, with a TTL of 1s", time.Since(stopped).Round(time.Millisecond))
	if next.Token().String() <= token { // both have 19 digits
		t.Errorf("token %v comes after %s", next.Token(), token)
	}
	must(t, next.Unlock(ctx))

	p.proceed() // before SIGCONT, so that the process does not wait for it
	must(t, p.cmd.Process.Signal(syscall.SIGCONT))
	for _, report := range []string{"Err: ", "Unlock: ", "cause of the context: "} {
		if got := p.expect(report); got != "lost" {
			t.Errorf("%s%s, want lost", report, got)
		}
	}
	if again := p.expect("session "); again == session {
		t.Errorf("the client locks again in the session that it lost, %s", session)
	}
	p.expect("token ")
	if list, err := coordctl(ctx, t, c, "session", "ls"); err != nil || strings.Contains(list, session) {
		t.Errorf("the lost session %s is still listed (%v):\n%s", session, err, list)
	}
	must(t, p.cmd.Wait())
}

// lose is the client of TestStoppedClientLosesItsHold. The test stops it while it holds a lock with
// a short TTL.
func lose(ctx context.Context) error {
	c, err := client.Dial(ctx, "", client.WithTTL(time.Second), client.WithName("lose"))
	if err != nil {
		return err
	}
	defer c.Close()
	mu := c.Mutex("lost")
	h, err := mu.LockContext(ctx)
	session := c.Session().ID
	for err == nil && h.Err() != nil { // a slow machine has already lost it
		h, err = mu.LockContext(ctx)
		session = c.Session().ID
	}
	if err != nil {
		return err
	}
	fmt.Println("session", session)
	fmt.Println("token", h.Token())
	if err := waitForTest(); err != nil {
		return err
	}
	// Err must notice the loss by itself: no timer has had time to fire.
	report := func(source string, err error) {
		if errors.Is(err, client.ErrLost) {
			fmt.Printf("%s: lost\n", source)
		} else {
			fmt.Printf("%s: %v\n", source, err)
		}
	}
	report("Err", h.Err())
	report("Unlock", h.Unlock(ctx))
	<-h.Context().Done()
	report("cause of the context", context.Cause(h.Context()))
	again, err := mu.LockContext(ctx)
	if err != nil {
		return err
	}
	fmt.Println("session", c.Session().ID)
	fmt.Println("token", again.Token())
	if err := again.Unlock(ctx); !errors.Is(err, client.ErrLost) { // a slow machine may lose it again
		return err
	}
	return nil
}

// One process locks A and then B, the other B and then A. The cluster refuses the second wait at
// once and names both processes and their lines of code. The refused process releases its lock, and
// the other gets both.
func TestDeadlockOfProcesses(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	one := startRole(ctx, t, c, "lock both", "E2E_NAME=one", "E2E_FIRST=A", "E2E_SECOND=B")
	two := startRole(ctx, t, c, "lock both", "E2E_NAME=two", "E2E_FIRST=B", "E2E_SECOND=A")
	one.expect("holds A")
	two.expect("holds B")
	one.proceed()
	waitForWaiters(ctx, t, c, 1)
	two.proceed()

	took, err := time.ParseDuration(two.expect("refused after "))
	must(t, err)
	t.Logf("refused after %v", took.Round(time.Millisecond))
	if took > deadlockTTL/2 {
		t.Errorf("the refusal took %v, as if a lease had to end first", took)
	}
	text, err := strconv.Unquote(two.expect(""))
	must(t, err)
	const line = ` \(\S*holders_test\.go:\d+\)`
	for _, want := range []string{
		fmt.Sprintf(`pid %d \(one\) holds lock A%s and waits for lock B%s`, one.cmd.Process.Pid, line, line),
		fmt.Sprintf(`pid %d \(two\) holds lock B%s and waits for lock A%s`, two.cmd.Process.Pid, line, line),
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("the error is %q, which does not match %s", text, want)
		}
	}
	one.expect("holds both")
	must(t, one.cmd.Wait(), two.cmd.Wait())
	waitUntilEmpty(ctx, t, c)
}

// deadlockTTL is much longer than a refusal takes.
const deadlockTTL = time.Minute

// lockBoth is a process of TestDeadlockOfProcesses.
func lockBoth(ctx context.Context) error {
	c, err := client.Dial(ctx, "", client.WithTTL(deadlockTTL), client.WithName(os.Getenv("E2E_NAME")))
	if err != nil {
		return err
	}
	first, err := c.Mutex(os.Getenv("E2E_FIRST")).LockContext(ctx)
	if err != nil {
		return err
	}
	fmt.Println("holds", first.Name())
	if err := waitForTest(); err != nil {
		return err
	}
	began := time.Now()
	second, err := c.Mutex(os.Getenv("E2E_SECOND")).LockContext(client.ContextWithHold(ctx, first))
	if deadlock, ok := errors.AsType[*client.DeadlockError](err); ok {
		fmt.Println("refused after", time.Since(began))
		fmt.Printf("%q\n", deadlock.Error())
		return errors.Join(first.Unlock(ctx), c.Close())
	}
	if err != nil {
		return err
	}
	fmt.Println("holds both")
	return errors.Join(second.Unlock(ctx), first.Unlock(ctx), c.Close())
}

// The elected process is killed together with the leader of the cluster. When its lease has ended,
// the next candidate is elected. An observer sees each change once, with rising terms.
func TestElectedProcessIsKilled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	observer := startClient(t, c, exec.CommandContext(ctx, coordctlBinary(t), "--timeout", "60", "-o", "json", "elect", "--observe", "primary"))
	observer.expectElection("vacant", "", "0")

	a := startRole(ctx, t, c, "campaign", "E2E_NAME=a", "E2E_TTL="+awaitedTTL.String())
	first := a.expect("elected in term ")
	observer.expectElection("leader", "a", first)
	b := startRole(ctx, t, c, "campaign", "E2E_NAME=b", "E2E_TTL="+longTTL.String())
	waitForWaiters(ctx, t, c, 1)

	must(t, a.cmd.Process.Kill())
	killed := time.Now()
	killLeader(ctx, t, c)
	second := b.expect("elected in term ")
	t.Logf("b was elected %v after a was killed, with a TTL of %v", time.Since(killed).Round(time.Millisecond), awaitedTTL)
	if second <= first { // both have 19 digits
		t.Errorf("term %s comes after %s", second, first)
	}
	observer.expectElection("vacant", "a", first)
	observer.expectElection("leader", "b", second)

	killLeader(ctx, t, c)
	b.proceed() // it resigns
	observer.expectElection("vacant", "b", second)
	must(t, b.cmd.Wait())
	must(t, observer.cmd.Process.Signal(os.Interrupt))
	_ = observer.cmd.Wait()
	if code := observer.cmd.ProcessState.ExitCode(); code != 128+int(syscall.SIGINT) {
		t.Errorf("the observer exits with %d after SIGINT", code)
	}
	_ = a.cmd.Wait() // it was killed
	waitUntilEmpty(ctx, t, c)
}

// expectElection reads a line of `coordctl elect --observe`.
func (p *process) expectElection(state, value, term string) {
	p.t.Helper()
	line := p.expect("")
	var got struct {
		State, Value, Term string
		Missed             uint64
	}
	if err := json.Unmarshal([]byte(line), &got); err != nil {
		p.t.Fatalf("%s: %v", line, err)
	}
	if got.State != state || got.Value != value || got.Term != term || got.Missed != 0 {
		p.t.Errorf("the observer saw %s, want %s, %q, term %s", line, state, value, term)
	}
}

// campaign is a candidate of TestElectedProcessIsKilled.
func campaign(ctx context.Context) error {
	ttl, err := time.ParseDuration(os.Getenv("E2E_TTL"))
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithTTL(ttl))
	if err != nil {
		return err
	}
	l, err := c.Election("primary").Campaign(ctx, os.Getenv("E2E_NAME"))
	if err != nil {
		return err
	}
	fmt.Println("elected in term", l.Token())
	return errors.Join(waitForTest(), l.Err(), l.Resign(ctx), c.Close())
}

// A worker is killed after it has received jobs and before it acknowledges them. When its lease has
// ended, a worker that waits already gets them, in their order and before those that were sent
// later.
func TestWorkerIsKilledBeforeItAcknowledges(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	sender := dial(ctx, t, c)
	jobs := client.NewChan[int](sender, "jobs", 3)
	for i := range 3 {
		must(t, jobs.SendContext(ctx, i))
	}
	first := startRole(ctx, t, c, "consume", "E2E_TTL="+awaitedTTL.String(), "E2E_UNACKNOWLEDGED=3")
	for i := range 3 {
		first.expect(fmt.Sprintf("job %d, attempt 1", i))
	}
	sent := make(chan error, 1)
	go func() { sent <- jobs.SendContext(ctx, 3) }() // it waits: unacknowledged jobs fill the channel
	waitForWaiters(ctx, t, c, 1)
	second := startRole(ctx, t, c, "consume", "E2E_TTL="+longTTL.String(), "E2E_UNACKNOWLEDGED=0")
	waitForWaiters(ctx, t, c, 2)

	must(t, first.cmd.Process.Kill())
	killed := time.Now()
	_ = first.cmd.Wait() // it was killed
	killLeader(ctx, t, c)
	for i := range 3 {
		second.expect(fmt.Sprintf("job %d, attempt 2", i))
		if i == 0 {
			t.Logf("the next worker got the jobs %v after the kill, with a TTL of %v", time.Since(killed).Round(time.Millisecond), awaitedTTL)
		}
	}
	second.expect("job 3, attempt 1")
	must(t, <-sent, jobs.CloseContext(ctx))
	second.expect("the channel is closed")
	must(t, second.cmd.Wait(), sender.Close())
	waitUntilEmpty(ctx, t, c)
}

// consume is a worker of TestWorkerIsKilledBeforeItAcknowledges. It receives some jobs without
// acknowledging them, and then waits to be killed. If there are none of these, it acknowledges all.
func consume(ctx context.Context) error {
	ttl, err := time.ParseDuration(os.Getenv("E2E_TTL"))
	if err != nil {
		return err
	}
	unacknowledged, err := strconv.Atoi(os.Getenv("E2E_UNACKNOWLEDGED"))
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithTTL(ttl), client.WithName("consume"))
	if err != nil {
		return err
	}
	jobs := client.NewChan[int](c, "jobs", 3)
	for range unacknowledged {
		d, err := jobs.RecvAck(ctx)
		if err != nil {
			return err
		}
		fmt.Printf("job %d, attempt %d\n", d.Value, d.Attempt)
	}
	if unacknowledged > 0 {
		return waitForTest()
	}
	for d, err := range jobs.Deliveries(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("job %d, attempt %d\n", d.Value, d.Attempt)
		if err := d.Ack(ctx); err != nil {
			return err
		}
	}
	fmt.Println("the channel is closed")
	return c.Close()
}
