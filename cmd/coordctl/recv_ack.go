package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

// recvAckCommand carries out recv --ack.
func (a *app) recvAckCommand(cmd *cobra.Command, f *recvFlags, args []string) error {
	for _, name := range []string{"raw", "count", "reasons"} {
		if cmd.Flags().Changed(name) {
			return usageError(cmd, "--"+name+" cannot be combined with --ack, which prints nothing")
		}
	}
	if f.capacity == 0 {
		return usageError(cmd, "--ack needs a capacity of 1 or more")
	}
	o, err := a.parseRunOptions(cmd, &f.runFlags, args, claim{kind: kindChannel, limit: int64(f.capacity), codec: newRawCodec(f.codec)})
	if err != nil {
		return err
	}
	o.follow = f.follow
	if f.retry.given(cmd) {
		p, err := f.retry.policy(cmd, o.claim.name)
		if err != nil {
			return err
		}
		o.policy = &p
	}
	return a.runWithHold(cmd.Context(), o)
}

// Limits of the pause of a worker after its command failed, if the channel has no retry policy. It doubles
// with each failure, because the next element is probably the one that was given back.
const (
	minRetryPause = 100 * time.Millisecond
	maxRetryPause = 10 * time.Second
)

// unreadStdinLimit is how long os/exec goes on to write the element to the standard input, if the
// command has ended but left another process behind.
const unreadStdinLimit = time.Second

// errDrained is returned when the channel will deliver no more elements.
var errDrained = errors.New("the channel is closed, and all of its elements are acknowledged")

// An elementHold is an element that a command works on. Unlock gives it back.
type elementHold struct{ *client.Delivery[[]byte] }

func (h elementHold) Unlock(ctx context.Context) error { return h.Nack(ctx) }

// passTo puts the element into the standard input and, if possible, the environment of the command.
func (h elementHold) passTo(cmd *exec.Cmd) {
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(h.Value), unreadStdinLimit
	cmd.Env = append(cmd.Env, envAttempt+"="+strconv.Itoa(h.Attempt))
	if !bytes.ContainsRune(h.Value, 0) {
		cmd.Env = append(cmd.Env, envElement+"="+string(h.Value))
	}
	if l := h.DeadLetter; l != nil {
		cmd.Env = append(cmd.Env, envDeadChannel+"="+l.Channel, envDeadAttempts+"="+strconv.Itoa(l.Attempts),
			envDeadReason+"="+strings.ReplaceAll(l.Reason, "\x00", "\uFFFD"))
	}
}

// runForElements runs the command for one element. With --follow it does so until the channel is closed
// and empty.
func (r *runner) runForElements(ctx context.Context, cmd *exec.Cmd) error {
	var c *client.Client
	var hold heldObject // what to give back at the end
	defer func() {
		if c != nil {
			r.release(ctx, c, hold)
		}
	}()
	w := &elementWorker{runner: r, pause: minRetryPause}
	for {
		var err error
		c, hold, err = r.acquire(ctx, c)
		element, ok := hold.(elementHold)
		switch {
		case errors.Is(err, errDrained) && r.follow:
			return nil
		case errors.Is(err, errDrained):
			return r.failure("nothing received: "+err.Error(), "", r.conflictCode)
		case err != nil || !ok:
			return err
		}
		if err := r.storePolicy(ctx, c); err != nil { // the channel may not have existed before
			return err
		}
		hold = nil
		if goOn, err := w.process(ctx, c, element, cmd); !goOn {
			return err
		}
		var fail *failure
		if cmd, fail = r.lookUpCommand(r.argv); fail != nil {
			return fail
		}
	}
}

func (r *runner) channel(c *client.Client) *client.Chan[[]byte] {
	return client.NewChan[[]byte](c, r.claim.name, int(r.claim.limit), client.WithCodec(r.claim.codec))
}

// storePolicy stores the retry policy of the command line, unless that is done or there is no channel yet.
func (r *runner) storePolicy(ctx context.Context, c *client.Client) error {
	if r.policy == nil || r.policyStored {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, r.answerLimit(dialTimeout), errNoAnswer)
	defer cancel()
	err := r.channel(c).SetRetryPolicy(ctx, *r.policy)
	r.policyStored = err == nil
	f, failed := errors.AsType[*failure](policyError(r.title(), r.claim.name, *r.policy, err))
	switch {
	case !failed, errors.Is(err, client.ErrNotFound):
		return nil
	case errors.Is(err, errWaitOver):
		return err
	}
	return r.failure("cannot set the retry policy: "+f.reason, f.hint, exitCoordctl)
}

// receiveElement receives an element that has to be acknowledged.
func (r *runner) receiveElement(ctx context.Context, c *client.Client) (heldObject, error) {
	if err := r.storePolicy(ctx, c); err != nil {
		return nil, err
	}
	element := r.channel(c).OnRecvAck()
	cases := []client.Case{element}
	if r.nonblock {
		cases = append(cases, client.Default())
	}
	selected, err := client.Select(ctx, cases...)
	switch {
	case err != nil:
		return nil, err
	case selected != client.Case(element):
		if d, err := c.Describe(ctx, client.KindChan, r.claim.name); err == nil && d.Delayed > 0 {
			return nil, r.failure("not acquired: "+nothingReadyText(d), "", r.conflictCode)
		}
		return nil, &client.BusyError{Kind: client.KindChan, Name: r.claim.name}
	case element.Delivery == nil:
		return nil, errDrained
	}
	return elementHold{element.Delivery}, nil
}

// acknowledge removes the element from the channel, because the command has succeeded.
func (r *runner) acknowledge(ctx context.Context, d elementHold) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.answerLimit(dialTimeout))
	defer cancel()
	err := d.Ack(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrUnknown):
		return r.failure(humanize.Quote(r.argv[0])+" succeeded, but the cluster has not confirmed the acknowledgement", "the element may be delivered again", exitCoordctl)
	}
	return r.failure(humanize.Quote(r.argv[0])+" succeeded, but the element was lost before it was acknowledged", "it will be delivered again", exitLost)
}

// An elementWorker runs the command for one element after the other, and deals with its failures.
type elementWorker struct {
	*runner
	pause time.Duration // after the next failure, if the channel has no retry policy
}

// process runs the command for an element, and acknowledges the element or gives it back. If goOn is false,
// coordctl ends with err.
func (w *elementWorker) process(ctx context.Context, c *client.Client, element elementHold, cmd *exec.Cmd) (goOn bool, err error) {
	child, err := w.runCommand(c, element, cmd)
	goOn = w.follow && child != nil && !child.askedToEnd
	switch {
	case err == nil:
		w.pause = minRetryPause
		err = w.acknowledge(ctx, element)
		return goOn && err == nil, err
	case asFailure(err).code == exitLost:
		return false, err
	}
	reason := w.failureReason(child, err)
	dead, policy := w.giveBack(ctx, c, element, reason)
	paced := dead || policy.MaxAttempts > 0 || policy.Backoff > 0
	_, exited := errors.AsType[exitCode](err)
	goOn = goOn && (exited || paced) // without a policy, a job that hangs would take --max-run again and again
	if goOn || dead {
		w.warnf("%s: %s %s", w.title(), reason, attemptText(element.Attempt, dead, policy))
	}
	if !goOn || paced {
		return goOn, err
	}
	err = w.rest()
	return err == nil, err
}

// failureReason says how the command ended. err comes from runCommand.
func (w *elementWorker) failureReason(c *child, err error) string {
	name := humanize.Quote(w.argv[0])
	exit, exited := errors.AsType[exitCode](err)
	switch {
	case c == nil:
		return err.Error()
	case !exited:
		return name + " ran longer than " + humanize.Duration(w.maxRun)
	}
	s := fmt.Sprintf("%s exited with %d", name, int(exit))
	if state := c.cmd.ProcessState; state != nil {
		if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			s += " (" + unix.SignalName(status.Signal()) + ")"
		}
	}
	if c.askedToEnd {
		s += " when its worker was told to stop"
	}
	return s
}

// giveBack ends a failed attempt. It returns whether the channel has given the element up, and the
// channel's policy as far as the worker may read it.
func (w *elementWorker) giveBack(ctx context.Context, c *client.Client, element elementHold, reason string) (dead bool, p client.RetryPolicy) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	dead, err := element.Fail(ctx, errors.New(reason)) // after an error, as from an old cluster, it returns without the reason
	if w.policy != nil {
		p = *w.policy
	}
	if err != nil || !dead && !w.follow {
		return false, p
	}
	if d, err := c.Describe(ctx, client.KindChan, w.claim.name); err == nil {
		p = d.RetryPolicy
	}
	return dead, p
}

// attemptText says which attempt has failed, and what becomes of the element.
func attemptText(attempt int, dead bool, p client.RetryPolicy) string {
	s := "in attempt " + strconv.Itoa(attempt)
	if p.MaxAttempts >= attempt {
		s += " of " + strconv.Itoa(p.MaxAttempts)
	}
	switch {
	case !dead:
		return s + "; the element will be delivered again"
	case p.DeadLetter == "":
		return s + "; the element goes to the dead-letter channel"
	}
	return s + "; the element goes to " + humanize.Quote(p.DeadLetter)
}

// rest pauses after a failure, unless a signal comes.
func (w *elementWorker) rest() error {
	select {
	case sig := <-w.signals:
		if s, ok := sig.(syscall.Signal); ok {
			return exitCode(exitSignal + int(s))
		}
	case <-time.After(w.pause):
	}
	w.pause = min(2*w.pause, maxRetryPause)
	return nil
}
