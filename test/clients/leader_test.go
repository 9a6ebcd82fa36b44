package clients_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// failoverTTL is long enough for an election on a loaded machine, in seconds.
const failoverTTL = 30

// A loop is a goroutine that calls a function again and again.
type loop struct {
	name   string
	rounds atomic.Int64 // finished without an error
	stop   atomic.Bool
	done   chan struct{}
	err    error // set before done is closed
}

// startLoop starts a loop, which counts its rounds from 0 and ends at the first error. round must end with the test's context.
func startLoop(t *testing.T, name string, round func(i int) error) *loop {
	l := &loop{name: name, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		for !l.stop.Load() {
			if l.err = round(int(l.rounds.Load())); l.err != nil {
				return
			}
			l.rounds.Add(1)
		}
	}()
	t.Cleanup(func() { _ = l.finish() }) // the test has failed if it has not called finish
	return l
}

// finish lets the loop end its round, and returns its error.
func (l *loop) finish() error {
	l.stop.Store(true)
	<-l.done
	return l.err
}

// awaitRounds waits until each loop has made some more rounds.
func awaitRounds(ctx context.Context, t *testing.T, loops []*loop) {
	t.Helper()
	for _, l := range loops {
		want := l.rounds.Load() + 5
		testenv.Eventually(t, func() error {
			select {
			case <-l.done:
				t.Fatalf("%s: %v", l.name, l.err)
			default:
			}
			if l.rounds.Load() < want {
				return fmt.Errorf("%s makes no progress", l.name)
			}
			return nil
		})
	}
}

// killLeaders kills two leaders while the loops make progress.
func killLeaders(ctx context.Context, t *testing.T, c *daemons.Cluster, loops []*loop) {
	t.Helper()
	for range 2 {
		awaitRounds(ctx, t, loops)
		killLeader(ctx, t, c)
	}
	awaitRounds(ctx, t, loops)
}

// Each client holds a lock, waits for another one and puts numbers into a queue, while one leader is killed and the next one
// stopped, so that it accepts connections and never answers.
func TestLeaderFails(t *testing.T) {
	needFull(t)
	t.Parallel()
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 3), testContext(t)
	rival := dial(ctx, t, cluster)
	var loops []*loop
	var afterwards []func()
	drivers := make([]*driver, len(installed))
	for i, l := range installed { // before any loop, which would fill its queue while the others wait to start
		drivers[i] = l.connect(ctx, t, cluster.Target(), object{"ttl": failoverTTL})
	}
	for i, l := range installed {
		d := drivers[i]
		holding := scene{ctx: ctx, t: t, name: l.name + " holds", rival: rival}
		held, awaited := d.must(lock(holding.name), "held"), l.name+" waits"
		blocker, err := rival.Mutex(awaited).LockContext(ctx)
		testenv.Must(t, err)
		testenv.Must(t, d.send(lock(awaited)))
		awaitWaiter(ctx, t, rival, awaited)
		counter := startLoop(t, l.name, func(i int) error {
			_, err := d.call(put(l.name, i), "ok")
			return errors.Join(err, pause(ctx, seconds(0.05))) // the queue is drained one element at a time
		})
		loops = append(loops, counter)
		afterwards = append(afterwards, func() {
			testenv.Must(t, counter.finish())
			holding.expectKept(d, held)
			awaitWaiter(ctx, t, rival, awaited)
			testenv.Must(t, blocker.Unlock(ctx))
			if got := d.expect(awaited, "held"); got.token() <= uint64(blocker.Token()) {
				t.Errorf("%s: got %v after the token %d", l.name, got, blocker.Token())
			}
			expectCount(t, l.name, drain(ctx, t, rival, l.name), counter)
		})
	}
	awaitRounds(ctx, t, loops)
	killLeader(ctx, t, cluster)
	awaitRounds(ctx, t, loops)

	leader, err := cluster.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Signal(syscall.SIGSTOP))
	resume := sync.OnceFunc(func() { testenv.Must(t, leader.Signal(syscall.SIGCONT)) })
	defer resume()
	awaitRounds(ctx, t, loops)
	resume()
	for _, l := range loops {
		testenv.Must(t, l.finish())
	}
	for _, verify := range afterwards {
		verify()
	}
}

// expectCount checks that got has the number of each round of a loop once, in order.
func expectCount(t *testing.T, name string, got []int, counter *loop) {
	t.Helper()
	want := make([]int, counter.rounds.Load())
	for i := range want {
		want[i] = i
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has put the numbers below %d, but these were received: %v", name, len(want), got)
	}
}

// All languages increment the number in a file, each by reading and then writing it under one lock.
func TestOneLock(t *testing.T) {
	needFull(t)
	t.Parallel()
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 3), testContext(t)
	file := filepath.Join(t.TempDir(), "counter")
	testenv.Must(t, os.WriteFile(file, []byte("0"), 0o600))
	var tokens sync.Map // by the number that was written

	mutex := dial(ctx, t, cluster).Mutex("counter")
	loops := []*loop{startLoop(t, "go", func(int) error {
		return mutex.Do(ctx, func(_ context.Context, token client.Token) error {
			n, err := readNumber(file)
			err = errors.Join(err, pause(ctx, seconds(0.02))) // an increment of another holder would be lost now
			tokens.Store(n+1, uint64(token))
			return errors.Join(err, os.WriteFile(file, []byte(strconv.Itoa(n+1)), 0o600))
		})
	})}
	for _, l := range installed {
		d := l.connect(ctx, t, cluster.Target(), object{"ttl": failoverTTL})
		loops = append(loops, startLoop(t, l.name, func(int) error {
			r, err := d.call(object{"do": "count", "id": "count", "name": "counter", "file": file}, "ok")
			n, _ := r.fields["value"].(float64)
			tokens.Store(int(n), r.token())
			return err
		}))
	}
	killLeaders(ctx, t, cluster, loops)

	var total int
	for _, l := range loops {
		testenv.Must(t, l.finish())
		t.Logf("%s: %d increments", l.name, l.rounds.Load())
		total += int(l.rounds.Load())
	}
	if n, err := readNumber(file); n != total || err != nil {
		t.Fatalf("the counter is %d (%v) after %d increments", n, err, total)
	}
	var last uint64
	for n := 1; n <= total; n++ {
		token, _ := tokens.Load(n)
		if token == nil || token.(uint64) <= last {
			t.Fatalf("increment %d has the token %v, and the one before it %d", n, token, last)
		}
		last = token.(uint64)
	}
}

func readNumber(file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(text))
}
