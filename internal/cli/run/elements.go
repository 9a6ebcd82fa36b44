package run

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/rpc/retry"
)

// An ElementSource is the channel from which recv --ack takes elements.
type ElementSource struct {
	Name     string
	Capacity int // or client.AnyCapacity
	Codec    client.Codec
	Policy   *client.RetryPolicy // to store with the channel, or nil
	Follow   bool                // take one element after the other, until the channel is closed and empty

	RejectCode int           // exit code of the command that makes its element a dead letter at once; 0: none
	MaxBackoff time.Duration // maximum interval between retries after a failure; 0 disables the backoff
}

// ForElements is [Under] for the elements of a channel. It acknowledges an element if the command succeeds,
// and gives it back otherwise.
func ForElements(ctx context.Context, a *app.App, o *Options, source ElementSource) error {
	o.quiet = source.Follow // it is normal for a worker to wait for elements
	w := &elementWorker{source: source, capacity: Capacity{Given: source.Capacity}, backoff: retry.WorkerBackoff{Max: source.MaxBackoff}}
	claim := Claim{
		Kind: client.KindChan, Name: source.Name, Acquire: w.receive,
		Exposure: exposedTo("another client may get the element"), words: channelWording(source.Name),
	}
	if source.Follow {
		claim.retrier = &w.retrier
	}
	return withRunner(ctx, a, o, claim, func(r *runner, ctx context.Context, cmd *process.Command) error {
		w.runner = r
		return w.run(ctx, cmd)
	})
}

// errDrained is returned when the channel will deliver no more elements.
var errDrained = errors.New("the channel is closed, and all of its elements have been acknowledged")

// An elementHold is an element that a command is processing. Unlock requeues it without counting the attempt.
type elementHold struct {
	*client.Delivery[[]byte]
	rejection app.RejectionFile
}

func (h elementHold) Unlock(ctx context.Context) error { return h.Requeue(ctx) }

func (h elementHold) complete(ctx context.Context) error { return h.Ack(ctx) }

// passTo passes the element to the command on standard input and, if possible, in the environment.
func (h elementHold) passTo(cmd *process.Command) {
	cmd.Input, cmd.HasInput = h.Value, true
	cmd.Env = append(cmd.Env, envAttempt+"="+strconv.Itoa(h.Attempt), h.rejection.Env())
	if !bytes.ContainsRune(h.Value, 0) {
		cmd.Env = append(cmd.Env, envElement+"="+string(h.Value))
	}
	if l := h.DeadLetter; l != nil {
		cmd.Env = append(cmd.Env, envDeadChannel+"="+l.Channel, envDeadAttempts+"="+strconv.Itoa(l.Attempts),
			envDeadReason+"="+strings.ReplaceAll(l.Reason, "\x00", "\uFFFD"))
	}
}

// An elementWorker runs the command for one element at a time, and handles the command's failures.
type elementWorker struct {
	*runner
	source       ElementSource
	policyStored bool // source.Policy has been stored in the channel
	capacity     Capacity
	backoff      retry.WorkerBackoff
	backoffLog   retry.LogLimit
	retrier      app.Retrier
}

// run runs the command for one element. With --follow it does so until the channel is closed and empty.
func (w *elementWorker) run(ctx context.Context, cmd *process.Command) error {
	var c *client.Client
	var hold Hold // an unprocessed element to requeue on return, or nil
	defer func() {
		if c != nil {
			w.leave(ctx, c, hold)
		}
	}()
	for {
		var err error
		c, hold, err = w.next(ctx, c)
		element, ok := hold.(elementHold)
		switch {
		case errors.Is(err, errDrained) && w.source.Follow:
			return nil
		case errors.Is(err, errDrained):
			return w.failure("nothing received: "+err.Error(), "", w.conflictCode)
		case err != nil || !ok:
			return err
		}
		// Store the policy now, in case the channel did not exist before this receive. After a transient
		// error, the next receive tries again.
		if err := w.storePolicy(ctx, c); err != nil && (!w.source.Follow || !w.retrier.Survives(err)) {
			return err
		}
		w.retrier.Succeeded()
		if w.source.Follow {
			w.capacity.Learn(ctx, c, w.claim.Name, w.answerLimit(app.StatusTimeout))
		}
		hold = nil
		if goOn, err := w.process(ctx, c, element, cmd); !goOn {
			return err
		}
		var fail *app.Failure
		if cmd, fail = process.LookUp(w.argv); fail != nil {
			return fail
		}
	}
}

// leave requeues hold unless it is nil, and closes the session. Unlike release, it waits as long as the client
// does, because a receive that is left behind would cost a job an attempt. If the cluster does not confirm in time,
// the client's log says so.
func (w *elementWorker) leave(ctx context.Context, c *client.Client, hold Hold) {
	if hold != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		_ = hold.Unlock(ctx) // Close keeps trying
	}
	_ = c.Close() // always nil
}

// next is like acquire, but follows the backoff. The interval does not count against -n or -w.
func (w *elementWorker) next(ctx context.Context, c *client.Client) (*client.Client, Hold, error) {
	if w.backoff.Active() {
		if hold, err := w.receiveFresh(ctx, c); hold != nil || err != nil {
			return c, hold, err
		}
	}
	c, hold, err := w.acquire(ctx, c)
	if element, ok := hold.(elementHold); ok {
		w.backoff.Admit(element.Attempt) // always true, because no other receive was outstanding
	}
	return c, hold, err
}

// receiveFresh waits for an element that has not failed, until the backoff interval has elapsed. It returns an error
// only for a signal, because the receive that follows reports any other problem.
func (w *elementWorker) receiveFresh(ctx context.Context, c *client.Client) (hold Hold, _ error) {
	left := w.backoff.Left()
	ctx, cancel := context.WithCancelCause(ctx)
	wait := w.cancelOnSignal(ctx, cancel)
	limited, stop := context.WithTimeout(ctx, left+w.answerLimit(dialTimeout)) // so that -n and -w notice an outage
	defer stop()
	if d, err := w.channel(c).RecvAck(context.WithValue(limited, retry.FreshKey{}, left)); err == nil {
		hold = elementHold{d, app.NewRejectionFile()}
	}
	cancel(nil)
	if e := wait(); e != nil {
		return hold, app.ExitCode(app.ExitSignal + int(e.Sig))
	}
	return hold, nil
}

func (w *elementWorker) channel(c *client.Client) *client.Chan[[]byte] {
	priority := 0
	if w.backoff.Active() {
		priority = retry.FailingPriority
	}
	return client.NewChan[[]byte](c, w.claim.Name, w.capacity.Current(), client.WithCodec(w.source.Codec), client.WithPriority(priority))
}

// storePolicy stores the retry policy from the command line in the channel. It does nothing if the policy is
// already stored or the channel does not exist yet.
func (w *elementWorker) storePolicy(ctx context.Context, c *client.Client) error {
	if w.source.Policy == nil || w.policyStored {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, w.answerLimit(dialTimeout), app.ErrNoAnswer)
	defer cancel()
	err := w.channel(c).SetRetryPolicy(ctx, *w.source.Policy)
	w.policyStored = err == nil
	f, failed := errors.AsType[*app.Failure](PolicyError(w.title(), w.claim.Name, *w.source.Policy, err))
	switch {
	case !failed, errors.Is(err, client.ErrNotFound):
		return nil
	case errors.Is(err, errWaitOver):
		return err
	case w.adoptCapacity(err):
		return w.storePolicy(ctx, c)
	}
	f.Reason = "cannot set the retry policy: " + f.Reason
	return f.WithCode(app.ExitCoordctl)
}

func (w *elementWorker) adoptCapacity(err error) bool {
	return w.source.Follow && w.capacity.Adopt(w.Log(), w.title(), err)
}

// receive receives an element that has to be acknowledged.
func (w *elementWorker) receive(ctx context.Context, c *client.Client) (Hold, error) {
	if err := w.storePolicy(ctx, c); err != nil {
		return nil, err
	}
	element := w.channel(c).OnRecvAck()
	cases := []client.Case{element}
	if w.nonblock {
		cases = append(cases, client.Default())
	}
	selected, err := client.Select(ctx, cases...)
	switch {
	case errors.Is(err, client.ErrMismatch) && w.capacity.Forget(), w.adoptCapacity(err):
		return w.receive(ctx, c)
	case err != nil:
		return nil, err
	case selected != client.Case(element):
		if d, err := c.Describe(ctx, client.KindChan, w.claim.Name); err == nil && d.Delayed > 0 {
			return nil, w.failure("not acquired: "+NothingReadyText(d), "", w.conflictCode)
		}
		return nil, &client.BusyError{Kind: client.KindChan, Name: w.claim.Name}
	case element.Delivery == nil:
		return nil, errDrained
	}
	return elementHold{element.Delivery, app.NewRejectionFile()}, nil
}
