package client_test

import (
	"context"
	"errors"
	"go/ast"
	"slices"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This sweep combines every handle option with every way to acquire a hold, and the options that outlast a
// hold with every way to end it. Either the option takes effect, or the client refuses the combination.

// A sweptOption describes a handle option.
type sweptOption struct {
	name   string
	option client.HandleOption
	kinds  []client.Kind // for which it must take effect; it must be refused for all others

	// check runs while the client has the hold, and reports whether the option takes effect.
	check func(x *optionScene) bool

	// outlasts reports whether the object must stay unavailable after an ending. It replaces check.
	outlasts func(ending) bool
}

// An ending is a way to end a hold.
type ending struct {
	name string
	end  func(x *optionScene)
	loss bool // the holder did not choose to stop
	now  bool // an operator made the object available immediately
}

func sweptOptions() []sweptOption {
	const lock, semaphore, election, once, channel = client.KindLock, client.KindSemaphore, client.KindElection, client.KindOnce, client.KindChan
	all := []client.Kind{lock, semaphore, election, once, channel}
	return []sweptOption{
		{name: "WithLockDelay", option: client.WithLockDelay(time.Minute), kinds: all, outlasts: func(e ending) bool { return e.loss && !e.now }},
		{name: "WithMinHold", option: client.WithMinHold(time.Minute), kinds: []client.Kind{lock}, outlasts: func(e ending) bool { return !e.now }},
		{"WithNote", client.WithNote("why"), all, func(x *optionScene) bool { return x.holder().Note == "why" }, nil},
		{"WithPriority", client.WithPriority(1), all, func(x *optionScene) bool { return x.way.try || !x.rivalAcquired.Load() }, nil},
		{"WithGroup", client.WithGroup("team"), []client.Kind{semaphore}, func(x *optionScene) bool { return x.holder().Group == "team" }, nil},
		{"WithCodec", client.WithCodec(renamedCodec{client.JSON()}), []client.Kind{channel}, func(x *optionScene) bool { return x.describe().Codec == "renamed" }, nil},
		{"WithGrace", client.WithGrace(time.Minute), all, hasGrace, nil},
		{"WithWanted", client.WithWanted(), []client.Kind{lock}, learnsOfRequests, nil},
		{"WithKeep", client.WithKeep(time.Minute), []client.Kind{once}, keepsResult, nil},
		{"WithIdleTimeout", client.WithIdleTimeout(time.Second), []client.Kind{semaphore}, isDeletedWhenIdle, nil},
		{"WithMaxWorkerBackoff", client.WithMaxWorkerBackoff(0), []client.Kind{channel}, retriesWithoutBackoff, nil},
		{"WithoutPrefetch", client.WithoutPrefetch(), []client.Kind{channel}, holdsOneJob, nil},
	}
}

type renamedCodec struct{ client.Codec }

func (renamedCodec) Name() string { return "renamed" }

func hasGrace(x *optionScene) bool {
	if x.working == nil {
		return true // there is no function to cancel
	}
	x.cancel()
	time.Sleep(25 * time.Second) // longer than the default of Work
	return x.working.Err() == nil
}

func learnsOfRequests(x *optionScene) bool {
	if x.hold == nil {
		return true // there is no Hold to ask
	}
	x.peer.Mutex(x.name).TryLock()
	select {
	case <-x.hold.Wanted():
		return true
	case <-time.After(time.Second):
		return false
	}
}

func keepsResult(x *optionScene) bool {
	x.release(nil)
	due := x.describe().DueIn
	return due > time.Second && due <= time.Minute
}

func isDeletedWhenIdle(x *optionScene) bool {
	x.release(nil)
	time.Sleep(2 * time.Second)
	return x.describe().Limit == 0
}

func retriesWithoutBackoff(x *optionScene) bool {
	if x.way.name != "Chan.Work" {
		return true // only Work backs off
	}
	x.fail(errStopped)
	settle()
	return x.callbacks.Load() > 1
}

// holdsOneJob uses a second channel, because the scene's has no backlog.
func holdsOneJob(x *optionScene) bool {
	jobs, holds := client.NewChan[int](x.c, x.name+"/backlog", 20, x.opts...), map[client.HoldID]bool{}
	x.must(errOf(jobs.SendAll(background, slices.Values(span(1, 20)))))
	jobs.Close()
	x.must(jobs.Work(background, 1, func(ctx context.Context, _ job) error {
		holds[client.LineageFrom(ctx)[0]] = true
		return nil
	}))
	return len(holds) == 20
}

func endings() []ending {
	revoked := func(then func(*optionScene)) func(*optionScene) {
		return func(x *optionScene) { x.revokeHold(false); then(x) }
	}
	release := func(x *optionScene) { x.release(errStopped) }
	closeClient := func(x *optionScene) {
		x.must(x.c.Close())
		release(x) // a callback keeps its hold until it returns
	}
	shutDown := func(x *optionScene) {
		closed := start(func() { x.must(x.c.Shutdown(background)) })
		settle()
		release(x) // Shutdown waits for it
		<-closed
	}
	all := []ending{
		{name: "release", end: release},
		{name: "Close", end: closeClient},
		{name: "expiry", loss: true, end: func(x *optionScene) { x.expire() }},
		{name: "revocation", loss: true, end: revoked(release)},
		{name: "immediate revocation", loss: true, now: true, end: func(x *optionScene) { x.revokeHold(true) }},
		// The quick tests stop here.
		{name: "revocation and Close", loss: true, end: revoked(closeClient)},
		{name: "revocation and Shutdown", loss: true, end: revoked(shutDown)},
		{name: "ignored revocation", loss: true, end: revoked(func(*optionScene) { time.Sleep(21 * time.Second) })},
		{name: "revocation of the session", loss: true, end: func(x *optionScene) { x.revokeSession(false); release(x) }},
		{name: "immediate revocation of the session", loss: true, now: true, end: func(x *optionScene) { x.revokeSession(true) }},
	}
	return all[:testenv.Size(5, len(all))]
}

func TestSweepOptions(t *testing.T) {
	for _, o := range sweptOptions() {
		t.Run(o.name, func(t *testing.T) {
			onStage(t, func(s *stage) {
				for _, w := range ways() {
					ends := []ending{{}}
					if o.outlasts != nil && o.appliesTo(w) {
						ends = endings()
					}
					for _, e := range ends {
						s.start(w.name+" "+e.name, func(base *scene) { newOptionScene(base, w, o).play(e) }, w.clientOptions...)
					}
				}
			})
		})
	}
}

func TestSweepHasEveryOption(t *testing.T) {
	for _, name := range exportedFuncs(t, func(f *ast.FuncType) bool {
		return f.Results != nil && slices.Contains(identifiers(f.Results), "HandleOption")
	}) {
		if !slices.ContainsFunc(sweptOptions(), func(o sweptOption) bool { return o.name == name }) {
			t.Errorf("%s is a handle option; add it to sweptOptions", name)
		}
	}
}

func (o sweptOption) appliesTo(w way) bool {
	return slices.Contains(o.kinds, w.kind) && !slices.Contains(w.reports, o.name) && !w.reportsAll
}

func (x *optionScene) play(e ending) {
	defer x.release(errStopped)
	err := x.acquire()
	settle()
	switch o := x.option; {
	case !o.appliesTo(x.way):
		if !errors.Is(err, client.ErrInvalid) {
			x.errorf("the option does not apply, but the client did not refuse it; error: %v", err)
		}
	case err != nil || x.log.Count("level=WARN") > 0:
		x.errorf("the option should apply, but got the error %v and the warnings %q", err, x.log.String())
	case o.check != nil:
		if !o.check(x) {
			x.errorf("the option was silently dropped")
		}
	default:
		e.end(x)
		settle()
		if got := x.holder().Delayed > 0; got != o.outlasts(e) {
			x.errorf("the object stays unavailable: %v, want %v", got, !got)
		}
	}
}

// holder returns the client's entry in the object's list of holders, if there is one.
func (x *optionScene) holder() client.Holder {
	for _, h := range x.describe().Holders {
		if h.Name == x.name {
			return h
		}
	}
	return client.Holder{}
}

func (x *optionScene) revokeHold(now bool) {
	h := x.holder()
	x.must(errOf(coordv1.NewObjectServiceClient(x.peer.Link()).RevokeHold(context.Background(), &coordv1.RevokeHoldRequest{
		Kind: coordv1.Kind(x.kind), Name: x.name + x.suffix, SessionId: x.sessionNumber(h.Session), Seq: h.Seq, Now: now,
	})))
	settle()
}
