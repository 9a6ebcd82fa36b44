package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

// A heldObject is what a command runs under: a hold of a lock or semaphore, the leadership of an
// election, an element of a channel, or a place in a wait group.
type heldObject interface {
	Token() client.Token
	Context() context.Context
	Err() error
	Lost() <-chan struct{}
	Unlock(ctx context.Context) error
}

// An electionHold is the leadership of an election.
type electionHold struct{ *client.Leadership }

func (h electionHold) Unlock(ctx context.Context) error { return h.Resign(ctx) }

// errWaitOver is the cause of a context that ended because of -w.
var errWaitOver = errors.New("--wait is over")

// acquire waits until r.claim is held. It opens a session if c is nil, and returns the client also with
// an error, so that the caller can close it. If a signal comes at the same time as the grant, the
// signal counts: no command has run yet.
func (r *runner) acquire(ctx context.Context, c *client.Client) (*client.Client, heldObject, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wait := r.cancelOnSignal(ctx, cancel)
	var hold heldObject
	var err error
	if c == nil {
		c, err = r.connect(ctx)
	}
	if err == nil {
		hold, err = r.waitForHold(ctx, cancel, c)
	}
	cancel(nil)
	if e := wait(); e != nil {
		return c, hold, exitCode(exitSignal + int(e.sig))
	}
	return c, hold, err
}

// cancelOnSignal cancels ctx at the first signal. wait returns that signal, or nil if ctx ended for
// another reason before it. It blocks until ctx has ended.
func (r *runner) cancelOnSignal(ctx context.Context, cancel context.CancelCauseFunc) (wait func() *signalError) {
	first := make(chan *signalError, 1)
	go func() { // ends with ctx
		defer close(first)
		select {
		case sig := <-r.signals:
			if s, ok := sig.(syscall.Signal); ok {
				first <- &signalError{s}
				cancel(&signalError{s})
			}
		case <-ctx.Done():
		}
	}()
	return func() *signalError { return <-first }
}

// answerLimit returns how long to wait for an answer: --timeout, or d if it is not set.
func (r *runner) answerLimit(d time.Duration) time.Duration {
	if r.answerTimeout != 0 {
		return r.answerTimeout
	}
	return d
}

// connect opens a session. It gives up soon if no node can be reached. If nodes answer but have no
// leader, it goes on for as long as -w allows, as it would wait for a lock.
func (r *runner) connect(ctx context.Context) (*client.Client, error) {
	limit := r.answerLimit(dialTimeout)
	if r.answerTimeout == 0 && r.wait > 0 { // -w limits the wait for other clients, so the cluster gets a second in any case
		limit = min(limit, max(r.wait, quietPeriod))
	}
	begin := time.Now()
	stopNotice := runAfter(quietPeriod, func() {
		r.warnf("no answer from %s yet; trying for %s", strings.Join(r.targets, ","), humanize.Duration(limit))
	})
	c, err := r.dial(ctx, limit)
	stopNotice()
	for reported := false; worthRetrying(err) && ctx.Err() == nil; reported = true {
		left := dialTimeout
		if r.wait > 0 {
			left = min(left, r.wait-time.Since(begin))
		}
		if r.nonblock || r.answerTimeout != 0 || left <= 0 {
			fail := dialError(r.title(), r.targets, err, limit, exitCoordctl)
			fail.hint = "try again: it is unknown whether anyone holds " + humanize.Quote(r.claim.name)
			return nil, fail
		}
		if !reported {
			r.warnf("waiting for %s: %s", humanize.Quote(r.claim.name), dialReason(err))
		}
		c, err = r.dial(ctx, left)
	}
	if err != nil {
		return nil, dialError(r.title(), r.targets, err, limit, exitCoordctl)
	}
	return c, nil
}

func (r *runner) dial(ctx context.Context, limit time.Duration) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	name := "coordctl " + r.verb
	if len(r.argv) > 0 {
		name = filepath.Base(r.argv[0])
	}
	return client.Dial(ctx, strings.Join(r.targets, ","), r.dialOptions(name,
		client.WithTTL(r.ttl), client.WithEndEarly(r.killAfter))...)
}

// worthRetrying reports whether a later dial may succeed: nodes answered, but none leads, or the
// cluster opens no sessions yet because it is being restored. An address at which nobody listens is not
// worth it.
func worthRetrying(err error) bool {
	return errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrRestoring)
}

// waitForHold acquires r.claim, and tells the user who holds it if that takes long.
func (r *runner) waitForHold(ctx context.Context, cancel context.CancelCauseFunc, c *client.Client) (heldObject, error) {
	if r.nonblock {
		limit := r.answerLimit(dialTimeout)
		ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("no answer in "+humanize.Duration(limit)))
		defer cancel()
		hold, err := r.request(ctx, c)
		return hold, r.acquireError(err, "")
	}
	p := r.reportProgress(ctx, cancel, c)
	hold, err := r.request(ctx, c)
	return hold, r.acquireError(err, p.stop())
}

// acquireError returns the failure to acquire r.claim. status says who holds it. nil stays nil, and
// errDrained and errOnceDone are for the caller.
func (r *runner) acquireError(err error, status string) error {
	if err == nil || errors.Is(err, errDrained) || errors.Is(err, errOnceDone) {
		return err
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return r.refusal(err, status)
}

// request asks the cluster for r.claim, and waits for it unless -n is set.
func (r *runner) request(ctx context.Context, c *client.Client) (heldObject, error) {
	w := r.claim
	switch w.kind {
	case kindElection:
		l, err := c.Election(w.name, client.WithPriority(w.priority)).Campaign(ctx, w.value)
		if err != nil {
			return nil, err
		}
		return electionHold{l}, nil
	case kindChannel:
		return r.receiveElement(ctx, c)
	case kindOnce:
		return r.requestOnce(ctx, c)
	case kindLimiter: // nothing is held afterwards
		return nil, r.takeTokens(ctx, c)
	case kindWaitGroup:
		return r.addToGroup(ctx, c)
	}
	hold, err := r.requestHold(ctx, c)
	if err != nil {
		return nil, err
	}
	return hold, nil
}

func (r *runner) requestHold(ctx context.Context, c *client.Client) (*client.Hold, error) {
	w := r.claim
	switch {
	case w.kind == kindSemaphore && r.nonblock:
		return c.Semaphore(w.name, w.limit, client.WithGroup(w.group)).TryAcquireHold(ctx, w.count)
	case w.kind == kindSemaphore:
		return c.Semaphore(w.name, w.limit, client.WithGroup(w.group)).AcquireHold(ctx, w.count)
	case w.shared && r.nonblock:
		return c.RWMutex(w.name, client.WithMinHold(w.minHold)).TryRLockContext(ctx)
	case w.shared:
		return c.RWMutex(w.name, client.WithMinHold(w.minHold)).RLockContext(ctx)
	case r.nonblock:
		return c.Mutex(w.name, client.WithMinHold(w.minHold)).TryLockContext(ctx)
	default:
		return c.Mutex(w.name, client.WithMinHold(w.minHold)).LockContext(ctx)
	}
}

// clientKinds returns the client's kind for each kind of claim.
func clientKinds() map[string]client.Kind {
	return map[string]client.Kind{
		kindLock: client.KindLock, kindSemaphore: client.KindSemaphore, kindElection: client.KindElection,
		kindChannel: client.KindChan, kindWaitGroup: client.KindWaitGroup, kindOnce: client.KindOnce,
		kindLimiter: client.KindLimiter,
	}
}

// refusal returns why r.claim was not acquired. Only if another client holds it the exit code is 75, so
// that no script takes an outage for a held lock.
func (r *runner) refusal(err error, status string) *failure {
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		return r.failure("not acquired: "+r.claim.holderText(busy.Holders, busy.Waiting), "", r.conflictCode)
	}
	if dead, ok := errors.AsType[*client.DeadlockError](err); ok {
		return r.failure("deadlock: "+deadlockText(dead), "acquire them in the same order everywhere", exitCoordctl)
	}
	if errors.Is(err, errWaitOver) { // if the cluster refused it at the same time, that counts
		if status == "" {
			status = "the cluster did not say who " + r.claim.wordFor("holds", "leads") + " it"
			if r.claim.kind == kindChannel || r.claim.kind == kindLimiter {
				status = "the cluster did not say what is in it"
			}
		}
		return r.failure(r.claim.wordFor("not acquired within ", "not elected within ")+humanize.Duration(r.wait)+": "+status, "", r.conflictCode)
	}
	hint := ""
	// An error of the client begins with the object, and so does the failure.
	reason := strings.TrimPrefix(err.Error(), r.claim.kind+" "+r.claim.name+": ")
	if errors.Is(err, client.ErrMismatch) {
		reason, _, _ = strings.Cut(reason, "; ") // the advice is for programs
		hint = fmt.Sprintf("give that limit, or change it with coordctl sem --resize %d %s", r.claim.limit, humanize.Quote(r.claim.name))
		if r.claim.kind == kindChannel {
			hint = mismatchHint(err, kindChannel, r.claim.name)
		}
	}
	if errors.Is(err, errors.ErrUnsupported) {
		reason, hint = notUpgraded, upgradeHint
	}
	if errors.Is(err, client.ErrForbidden) {
		hint = askAdminHint
	}
	return r.failure(reason, hint, exitCoordctl)
}

// deadlockText describes a deadlock: what each session holds, and what it waits for.
func deadlockText(err *client.DeadlockError) string {
	var all []string
	for _, w := range err.Cycle {
		holds := make([]string, len(w.Holds))
		for i, r := range w.Holds {
			holds[i] = refText(r)
		}
		s := humanize.Sanitize(w.Who.String()) + " holds " + strings.Join(holds, " and ") + " and waits for " + refText(w.Wants)
		if w.Skipped > 0 {
			s += fmt.Sprintf(" (and %d more)", w.Skipped)
		}
		all = append(all, s)
	}
	return strings.Join(all, ", while ")
}

// refText names an object, and the line of the program that asked for it, if it is known.
func refText(r client.Ref) string {
	s := humanize.Kind(coordv1.Kind(r.Kind)) + " " + humanize.Quote(r.Name)
	if r.At != "" && !isOwnSite(r.At) {
		s += " (" + humanize.Sanitize(r.At) + ")"
	}
	return s
}

// wordFor returns led for an election, and held for everything else.
func (c claim) wordFor(held, led string) string {
	if c.kind == kindElection {
		return led
	}
	return held
}

// holderText returns who holds c, and how many waiters are ahead in its queue.
func (c claim) holderText(holders []client.Holder, ahead int) string {
	var s string
	switch {
	case c.kind == kindChannel:
		s = emptyChannelText(len(holders))
	case c.kind == kindLimiter:
		s = "not enough tokens"
	case len(holders) == 0:
		s = c.wordFor("held", "led") + " by nobody now"
	default:
		s = c.wordFor("held for ", "led for ") + humanize.Duration(holders[0].For) + " by " + humanize.Sanitize(holders[0].String())
		if more := len(holders) - 1; more > 0 {
			s += fmt.Sprintf(" and %d more", more)
		} else if left := holders[0].Delayed; left > 0 {
			s += ", whose hold stays for another " + humanize.Duration(left)
		} else if holders[0].Redis {
			s += keyText(holders[0])
		}
	}
	if ahead > 0 {
		s += ", " + humanize.Plural(ahead, "waiter") + " ahead"
	}
	return s
}
