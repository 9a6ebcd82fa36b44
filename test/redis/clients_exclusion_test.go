package redis_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	leaderKills = 2
	sharedTTL   = 4 * time.Second // also how long the lock is blocked if the node of its holder is killed

	// Clients pause for up to these times. Without the longer one, native clients would always be in the
	// queue, and Redis clients only get a lock for which nobody waits (rule R8).
	pauseAfterRefusal = 80 * time.Millisecond
	pauseAfterRound   = time.Second
)

// testOneLock lets all kinds of clients compete for one lock while the leader is killed and restarted. Each of
// them must get the lock before, during and after that, except while its own node is down.
func testOneLock(t *testing.T, b testbed) {
	awaitRounds, stop := startCompeting(t, b, b.cluster.Nodes(), sharedTTL)
	defer stop()
	awaitRounds(nil)
	for range leaderKills {
		leader, err := b.cluster.Leader(b.ctx)
		testenv.Must(t, err)
		testenv.Must(t, leader.Kill())
		awaitRounds(leader)
		testenv.Must(t, leader.Start())
		testenv.Must(t, leader.AwaitReady(b.ctx))
		awaitRounds(nil)
	}
}

// startCompeting spreads the testbed's clients over nodes, and lets them compete for one lock. ttl must be at least
// sharedTTL. awaitRounds waits until every client has held the lock again, except those whose node is down.
// stop stops the clients and reports any violations.
func startCompeting(t *testing.T, b testbed, nodes []*daemons.Node, ttl time.Duration) (awaitRounds func(down *daemons.Node), stop func()) {
	var l ledger
	nodeOf := map[string]*daemons.Node{}
	ctx, cancel := context.WithCancel(b.ctx)
	var clients sync.WaitGroup
	stop = func() {
		cancel()
		clients.Wait()
		for _, fault := range l.faults {
			t.Error(fault)
		}
		t.Logf("rounds: %v; errors of clients: %d", l.rounds, l.numErrors)
	}
	for i, k := range b.kinds {
		node := nodes[i%len(nodes)]
		lock := k.start(t, target{testbed: b, node: node, name: keyPrefix + "nightly", ttl: ttl})
		nodeOf[k.name] = node
		clients.Go(func() { compete(ctx, b.ctx, &l, k.name, lock) })
	}
	// Of two rounds, at least one has begun after the call.
	awaitRounds = func(down *daemons.Node) {
		t.Helper()
		before := l.numRounds()
		for name, node := range nodeOf {
			testenv.Eventually(t, func() error {
				if node != down && l.numRounds()[name] < before[name]+2 {
					return fmt.Errorf("%s does not get the lock; its last error: %w", name, l.lastError(name))
				}
				return nil
			})
		}
	}
	return awaitRounds, stop
}

// compete does rounds until running ends. ctx is for the steps, so that the last round is finished.
func compete(running, ctx context.Context, l *ledger, name string, lock locker) {
	for pause := pauseAfterRefusal; ; {
		select {
		case <-running.Done():
			return
		case <-time.After(rand.N(pause)):
		}
		pause = pauseAfterRefusal
		// A client may rely on a key for its TTL from the time at which it has sent the command (rule R4).
		until := time.Now().Add(sharedTTL)
		answer, err := lock(ctx, take)
		if err == nil && answer == yes {
			err = hold(ctx, l, name, lock, until)
			// A library may repeat a release whose answer was lost, and then says no.
			if answer, errRelease := lock(ctx, release); errRelease != nil || answer != yes {
				err = errors.Join(err, errRelease, errors.New("release did not succeed"))
			}
			l.endRound(name, err)
			pause = pauseAfterRound
		} else if err != nil {
			l.endRound(name, err)
		}
	}
}

// hold uses a lock that was just taken: it reads the token, and extends the lock.
func hold(ctx context.Context, l *ledger, name string, lock locker, until time.Time) error {
	l.enter(name, until)
	defer l.leave(name)
	for _, s := range []step{token, extend, token} {
		answer, err := lock(ctx, s)
		if err != nil {
			return err
		}
		if !l.record(name, s, answer) {
			return errors.New("the TTL was over")
		}
	}
	return nil
}

// A ledger knows which client believes that it has the lock, and notes what contradicts that.
type ledger struct {
	mu        sync.Mutex
	holder    string
	until     time.Time // the holder relies on the lock until then
	token     uint64    // the highest so far
	hasToken  bool      // the holder has told its token
	faults    []string
	rounds    map[string]int // that had no error
	errs      map[string]error
	numErrors int
}

func (l *ledger) enter(name string, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.After(until) {
		return
	}
	if l.holder != "" && now.Before(l.until) {
		l.faults = append(l.faults, fmt.Sprintf("%s got the lock while %s had it", name, l.holder))
	}
	l.holder, l.until, l.hasToken = name, until, false
}

// record checks the answer to a step. It returns false if the client can no longer rely on the lock.
func (l *ledger) record(name string, s step, answer string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holder != name || time.Now().After(l.until) {
		return false
	}
	n, err := strconv.ParseUint(answer, 10, 64)
	switch {
	case s == extend && answer == yes:
	case s == extend, err != nil:
		l.faults = append(l.faults, fmt.Sprintf("%s has the lock, but %s answered %q", name, s, answer))
	case l.hasToken && n != l.token, !l.hasToken && n <= l.token:
		l.faults = append(l.faults, fmt.Sprintf("%s has the token %d after %d", name, n, l.token))
	default:
		l.token, l.hasToken = n, true
	}
	return true
}

func (l *ledger) leave(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holder == name {
		l.holder = ""
	}
}

func (l *ledger) endRound(name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rounds == nil {
		l.rounds, l.errs = map[string]int{}, map[string]error{}
	}
	if err == nil {
		l.rounds[name]++
	} else {
		l.errs[name] = err
		l.numErrors++
	}
}

func (l *ledger) numRounds() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.rounds)
}

func (l *ledger) lastError(name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.errs[name]
}

func TestLedgerFindsFaults(t *testing.T) {
	for _, c := range []struct{ history, fault string }{
		{"a take; a token 1; a extend yes; a token 1; a release; b take; b token 2", ""},
		{"a take; b take", "b got the lock while a had it"},
		{"a take; a token 2; a release; b take; b token 2", "b has the token 2 after 2"},
		{"a take; a token 2; a token 3", "a has the token 3 after 2"},
		{"a take; a token no", `a has the lock, but token answered "no"`},
		{"a take; a extend no", `a has the lock, but extend answered "no"`},
	} {
		var l ledger
		for event := range strings.SplitSeq(c.history, "; ") {
			switch words := strings.Fields(event); step(words[1]) {
			case take:
				l.enter(words[0], time.Now().Add(time.Hour))
			case release:
				l.leave(words[0])
			default:
				l.record(words[0], step(words[1]), words[2])
			}
		}
		if got := strings.Join(l.faults, "; "); got != c.fault {
			t.Errorf("%s: %q, want %q", c.history, got, c.fault)
		}
	}
}
