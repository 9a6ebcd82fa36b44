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
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A client is stopped for longer than its TTL. When it goes on, its first call knows that the hold
// is lost.
func TestStoppedClientLosesItsHold(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	p := startRole(ctx, t, c, "lose")
	session := p.Expect("session ")
	token := p.Expect("token ")

	testenv.Must(t, p.Cmd.Process.Signal(syscall.SIGSTOP))
	stopped := time.Now()
	next := lock(ctx, t, dial(ctx, t, c), "lost")
	t.Logf("the next client got the lock %v after the stop, with a TTL of 1s", time.Since(stopped).Round(time.Millisecond))
	if next.Token().String() <= token { // both have 19 digits
		t.Errorf("token %v comes after %s", next.Token(), token)
	}
	testenv.Must(t, next.Unlock(ctx))

	p.Send("") // before SIGCONT, so that the process does not wait for it
	testenv.Must(t, p.Cmd.Process.Signal(syscall.SIGCONT))
	for _, report := range []string{"Err: ", "Unlock: ", "cause of the context: "} {
		if got := p.Expect(report); got != "lost" {
			t.Errorf("%s%s, want lost", report, got)
		}
	}
	if again := p.Expect("session "); again == session {
		t.Errorf("the client locks again in the session that it lost, %s", session)
	}
	p.Expect("token ")
	if list, err := coordctl(ctx, t, c, "session", "ls"); err != nil || strings.Contains(list, session) {
		t.Errorf("the lost session %s is still listed (%v):\n%s", session, err, list)
	}
	testenv.Must(t, p.Cmd.Wait())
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
	one.Expect("holds A")
	two.Expect("holds B")
	one.Send("")
	waitForWaiters(ctx, t, c, 1)
	two.Send("")

	took, err := time.ParseDuration(two.Expect("refused after "))
	testenv.Must(t, err)
	t.Logf("refused after %v", took.Round(time.Millisecond))
	if took > deadlockTTL/2 {
		t.Errorf("the refusal took %v, as if a lease had to end first", took)
	}
	text, err := strconv.Unquote(two.Expect(""))
	testenv.Must(t, err)
	const line = ` \(\S*holders_test\.go:\d+\)`
	for _, want := range []string{
		fmt.Sprintf(`pid %d \(one\) holds lock A%s and waits for lock B%s`, one.Cmd.Process.Pid, line, line),
		fmt.Sprintf(`pid %d \(two\) holds lock B%s and waits for lock A%s`, two.Cmd.Process.Pid, line, line),
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("the error is %q, which does not match %s", text, want)
		}
	}
	one.Expect("holds both")
	testenv.Must(t, one.Cmd.Wait(), two.Cmd.Wait())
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
	observe := exec.CommandContext(ctx, coordctlBinary(t), "--timeout", "60", "-o", "json", "elect", "--observe", "primary")
	observe.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // in a terminal, it would re-raise SIGINT
	observer := startClient(t, c, observe)
	expectElection(t, observer, "vacant", "", "0")

	a := startRole(ctx, t, c, "campaign", "E2E_NAME=a", "E2E_TTL="+awaitedTTL.String())
	first := a.Expect("elected in term ")
	expectElection(t, observer, "leader", "a", first)
	b := startRole(ctx, t, c, "campaign", "E2E_NAME=b", "E2E_TTL="+longTTL.String())
	waitForWaiters(ctx, t, c, 1)

	testenv.Must(t, a.Cmd.Process.Kill())
	killed := time.Now()
	killLeader(ctx, t, c)
	second := b.Expect("elected in term ")
	t.Logf("b was elected %v after a was killed, with a TTL of %v", time.Since(killed).Round(time.Millisecond), awaitedTTL)
	if second <= first { // both have 19 digits
		t.Errorf("term %s comes after %s", second, first)
	}
	expectElection(t, observer, "vacant", "a", first)
	expectElection(t, observer, "leader", "b", second)

	killLeader(ctx, t, c)
	b.Send("") // it resigns
	expectElection(t, observer, "vacant", "b", second)
	testenv.Must(t, b.Cmd.Wait())
	testenv.Must(t, observer.Cmd.Process.Signal(os.Interrupt))
	_ = observer.Cmd.Wait()
	if code := observer.Cmd.ProcessState.ExitCode(); code != 128+int(syscall.SIGINT) {
		t.Errorf("the observer exits with %d after SIGINT", code)
	}
	_ = a.Cmd.Wait() // it was killed
	waitUntilEmpty(ctx, t, c)
}

// expectElection reads a line of `coordctl elect --observe`.
func expectElection(t *testing.T, p *testenv.Process, state, value, term string) {
	t.Helper()
	line := p.Expect("")
	var got struct {
		State, Value, Term string
		Missed             uint64
	}
	if err := json.Unmarshal([]byte(line), &got); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	if got.State != state || got.Value != value || got.Term != term || got.Missed != 0 {
		t.Errorf("the observer saw %s, want %s, %q, term %s", line, state, value, term)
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
		testenv.Must(t, jobs.SendContext(ctx, i))
	}
	first := startRole(ctx, t, c, "consume", "E2E_TTL="+awaitedTTL.String(), "E2E_UNACKNOWLEDGED=3")
	for i := range 3 {
		first.Expect(fmt.Sprintf("job %d, attempt 1", i))
	}
	sent := make(chan error, 1)
	go func() { sent <- jobs.SendContext(ctx, 3) }() // it waits: unacknowledged jobs fill the channel
	waitForWaiters(ctx, t, c, 1)
	second := startRole(ctx, t, c, "consume", "E2E_TTL="+longTTL.String(), "E2E_UNACKNOWLEDGED=0")
	waitForWaiters(ctx, t, c, 2)

	testenv.Must(t, first.Cmd.Process.Kill())
	killed := time.Now()
	_ = first.Cmd.Wait() // it was killed
	killLeader(ctx, t, c)
	for i := range 3 {
		second.Expect(fmt.Sprintf("job %d, attempt 2", i))
		if i == 0 {
			t.Logf("the next worker got the jobs %v after the kill, with a TTL of %v", time.Since(killed).Round(time.Millisecond), awaitedTTL)
		}
	}
	second.Expect("job 3, attempt 1")
	testenv.Must(t, <-sent, jobs.CloseContext(ctx))
	second.Expect("the channel is closed")
	testenv.Must(t, second.Cmd.Wait(), sender.Close())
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
