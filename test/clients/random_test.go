package clients_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// These numbers apply to each client.
const (
	concurrentCalls = 24   // more than the idle sessions that a client keeps (rule K4)
	callsPerRound   = 2500 // at most; each round has a silent node and a partition
	maxExtraRounds  = 5    // for required events that have not occurred
)

// requiredEvents must occur for each client, as must all requestFaults. Otherwise some checks would pass trivially.
var requiredEvents = []string{
	"silent node", "partition", "session sampled",
	"lock held", "acquire held", "campaign held", "put ok", "send_all ok", "ack ok", "check ok",
	"load ok", "batch acknowledged", "check lost", "put unknown", "put unavailable",
}

// All clients compete for the same objects while their networks fail at random. See "Random faults" in doc.go.
func TestRandomFaults(t *testing.T) {
	needFull(t)
	t.Parallel()
	testenv.Must(t, runRandom(t, installedLanguages(t)))
}

// runRandom runs one client per language on a new cluster, and returns the violations.
func runRandom(t *testing.T, languages []language) error {
	seed := cmp.Or(*randomSeed, rand.Uint64())
	t.Logf("-seed %d -calls %d", seed, *randomCalls)
	random, cluster := rand.New(rand.NewPCG(seed, 0)), daemons.StartForTest(t, 3)
	rival := dial(t.Context(), t, cluster)
	var h history
	for i := range objectsPerKind {
		h.queues.add(sharedName(i))
	}
	clients, ctx := errgroup.WithContext(t.Context())
	var subjects []*subject
	for _, l := range languages {
		n := startNetwork(t, cluster, fork(random))
		s := &subject{driver: l.connect(ctx, t, n.endpoints(), object{"name": l.name}), network: n, history: &h}
		subjects = append(subjects, s)
		h.queues.add(s.privateName())
	}
	for _, s := range subjects {
		random := fork(random)
		clients.Go(func() error { return s.run(random, rival, (*randomCalls+len(subjects)-1)/len(subjects)) })
	}
	err := clients.Wait()
	for _, s := range subjects {
		t.Logf("%s made %d calls\noutcomes: %s\nfaults: %s", s.name, s.calls.Load(), encode(s.outcomes.all()), encode(s.network.faults()))
	}
	if err != nil {
		return errors.Join(err, checkHolds(h.holds.all()))
	}
	var remaining []int // no delayed request can add to them, because all sessions have ended
	for _, name := range h.queues.all() {
		remaining = append(remaining, drain(testContext(t), t, rival, name)...)
	}
	err = errors.Join(checkHolds(h.holds.all()), checkElements(h.sends.all(), h.holds.all(), remaining))
	for _, s := range subjects {
		if missing := s.missingEvents(); len(missing) > 0 {
			err = errors.Join(err, fmt.Errorf("these events never occurred for %s: %q", s.name, missing))
		}
	}
	return err
}

// fork returns a generator for another goroutine.
func fork(random *rand.Rand) *rand.Rand {
	return rand.New(rand.NewPCG(random.Uint64(), random.Uint64()))
}

// privateName names the lock and the queue that only this client's outages use.
func (s *subject) privateName() string { return "private/" + s.name }

// run makes at least the given number of calls under faults. It then checks that the client recovers and leaks nothing.
func (s *subject) run(random *rand.Rand, rival *client.Client, calls int) error {
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	for range concurrentCalls {
		random := fork(random)
		group.Go(func() (err error) {
			for err == nil && ctx.Err() == nil {
				_, err = s.randomCall(random, pick(random, callMix...))
			}
			return err
		})
	}
	forWorker := fork(random)
	group.Go(func() (err error) {
		for n := 1; err == nil && ctx.Err() == nil; n++ {
			err = errors.Join(s.readOwnWrite(rival, n), s.workOnBatches(forWorker, n))
		}
		return err
	})
	group.Go(func() error { return s.watchSessions(ctx) })
	group.Go(func() error {
		defer s.network.heal()
		defer stop()
		return s.injectOutages(ctx, random, rival, calls)
	})
	if err := group.Wait(); err != nil {
		return err
	}
	if err := s.repeatUntil("ok", "a lock after the faults", func() (string, error) {
		return s.hold(lock(s.privateName()), "release", func() error { return nil })
	}); err != nil {
		return err
	}
	return s.checkLeaks()
}

// injectOutages spreads outages over the given number of calls. They begin and end with events, not at fixed times, so that a
// slow host tests the same cases.
func (s *subject) injectOutages(ctx context.Context, random *rand.Rand, rival *client.Client, calls int) error {
	rounds := max(1, (calls+callsPerRound-1)/callsPerRound)
	for round := 0; round < rounds || round < rounds+maxExtraRounds && len(s.missingEvents()) > 0; round++ {
		start := int((float64(round) + 0.25 + random.Float64()/2) * float64(calls) / float64(rounds))
		if err := s.awaitCalls(ctx, start); err != nil {
			return err
		}
		if err := s.silenceNode(pick(random, swallow, dropResponse)); err != nil {
			return err
		}
		// If only responses are dropped, renewals still arrive and the partition lasts twice as long. Short runs omit that.
		kinds := []verdict{swallow, resetRequest, dropResponse}
		if err := s.partition(rival, pick(random, kinds[:min(round+2, len(kinds))]...)); err != nil {
			return err
		}
	}
	return s.awaitCalls(ctx, calls)
}

// awaitCalls needs no timeout, because each call has one.
func (s *subject) awaitCalls(ctx context.Context, n int) (err error) {
	for err == nil && s.calls.Load() < int64(n) {
		err = pause(ctx, pollInterval)
	}
	return err
}

// silenceNode silences the client's current node until a put has succeeded on another node.
func (s *subject) silenceNode(v verdict) error {
	s.network.setOutage(&outage{name: "silent node", trigger: s.privateName(), verdict: v})
	defer s.network.setOutage(nil)
	return s.repeatUntil("ok", "a put with one silent node", func() (string, error) { return s.produce(put(s.privateName(), nil), 1) })
}

// partition separates the client from all nodes while it holds a lock, until the rival has taken that lock and a put has
// failed as unavailable.
func (s *subject) partition(rival *client.Client, v verdict) error {
	name := s.privateName()
	var puts errgroup.Group
	defer s.network.setOutage(nil)
	_, err := s.hold(lock(name), "release", func() error {
		s.network.setOutage(&outage{name: "partition", trigger: name, verdict: v, allNodes: true})
		puts.Go(func() error { return s.putUntilUnavailable(name) })
		return eventually(s.ctx, func() error { return s.takeOver(rival, name) })
	})
	return errors.Join(err, puts.Wait())
}

// takeOver acquires and releases a lock with the Go client, and records the hold.
func (s *subject) takeOver(rival *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(s.ctx, testenv.Patience)
	defer cancel()
	called := time.Now()
	hold, err := rival.Mutex(name).LockContext(ctx)
	if err != nil {
		return fmt.Errorf("take over %s: %w", name, err)
	}
	s.history.holds.add(holdRecord{id: "go", do: "lock", name: name, token: uint64(hold.Token()), called: called, granted: time.Now()})
	return hold.Unlock(ctx)
}

// putUntilUnavailable triggers a partition. The puts are in doubt until the client has no session left for them.
func (s *subject) putUntilUnavailable(name string) error {
	return s.repeatUntil("unavailable", "a put during a partition", func() (string, error) {
		defer s.network.forceOutage() // on a stalled host, the put can fail without sending its request
		return s.produce(object{"do": "put", "name": name, "timeout": 0}, 1)
	})
}

func (s *subject) missingEvents() []string {
	required, counts := slices.Clone(requiredEvents), merge(s.outcomes.all(), s.network.faults())
	for _, fault := range requestFaults {
		required = append(required, string(fault))
	}
	return slices.DeleteFunc(required, func(event string) bool { return counts[event] > 0 })
}
