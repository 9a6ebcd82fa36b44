package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/run"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/retry"
)

// recvFlags holds the flags of recv. Of the embedded run.Flags, only -n and -w can be used without --ack.
type recvFlags struct {
	*run.Flags
	retry            retryFlags
	reasons          bool
	ack, follow, raw bool
	capacity         int
	codec            string
	count            int
	rejectCode       int
	maxWorkerBackoff app.Duration
}

const recvHelp = `Receive an element from a channel and print it. Use --count to receive several elements,
or --follow to keep receiving until the channel is closed and empty. Delivery is
at-most-once: an element is removed on receipt, so it is lost if coordctl fails to print
it.

Use --reasons to read a dead-letter channel, which holds elements that could not be
processed. The failure reason is printed with each element, after a tab or as JSON. Only
JSON keeps its line breaks. In this mode, an element is removed only after it has been
printed.

With --ack, delivery is at-least-once: coordctl runs COMMAND for an element and removes
the element only if COMMAND exits with 0. If COMMAND fails or this host crashes, the
element is redelivered. It keeps its position for the first retry and moves to the back of
the queue for later ones. The channel must have a capacity of at least 1.

With --ack --follow, coordctl acts as a worker: it processes elements one at a time and
continues after failures and outages. After a failure, it backs off until its next
success: it lets other workers go first, and waits 100ms to 10s between elements that have
failed before. New elements do not wait, unless the policy allows only one attempt. Use
--max-worker-backoff to change the maximum.

A signal stops both the worker and the running COMMAND; use --grace to let COMMAND finish
first. An interrupted element is redelivered even if COMMAND exits with 0, and the attempt
does not count against --max-attempts.

To report a permanent failure, have COMMAND exit with the code set by --reject-exit-code.
The element moves straight to the dead-letter channel, and the worker does not back off.

` + retryHelp + `

If you pass no retry flags, recv leaves the policy unchanged. On a channel without a
policy, elements are retried indefinitely, and the worker exits if COMMAND exceeds
--max-run. Use "coordctl retry-policy --remove" to remove a policy and "coordctl redrive"
to requeue dead letters.

COMMAND receives the element on standard input, along with these environment variables:

  COORD_ELEMENT        the element; not set if it contains a NUL byte
  COORD_ATTEMPT        attempt number
  COORD_FENCING_TOKEN  fencing token; increases with each attempt
  COORD_DEAD_CHANNEL   for a dead letter, the channel it came from
  COORD_DEAD_ATTEMPTS  for a dead letter, the number of attempts made
  COORD_DEAD_REASON    for a dead letter, the reason it failed

A nested coordctl uses COORD_REJECTION_FILE to report that it ran into a quota or a full
cluster. The attempt then does not count.

Exit codes without --ack:

    0  received; with --follow, the channel is closed and empty
    1  the channel is closed and empty
    4  nothing to receive (with -n)
    5  rejected by the cluster
    6  cluster unavailable
   76  outcome unknown: an outage may have lost an element
  124  timed out (with -w)
  125  another failure, such as an error writing the output

The rest of this description, including the exit codes below, applies to --ack. If the
channel is closed and empty, the exit code in that mode is 75 (or 0 with --follow).

` + run.Help

func recvCommand(a *app.App) *cobra.Command {
	f := recvFlags{maxWorkerBackoff: app.Duration(retry.MaxFailurePause)}
	cmd := &cobra.Command{
		Use:   "recv [flags] CHANNEL\n  coordctl recv --ack [flags] CHANNEL -- COMMAND [ARG...]",
		Short: "Receive from a channel, or run a command for each element",
		Long:  recvHelp,
		Example: `  coordctl send --capacity 100 jobs one two three
  coordctl recv jobs
  coordctl recv -w 10 --count 2 jobs
  coordctl recv --follow -o json jobs
  coordctl recv --ack jobs -- sh -c 'echo "working on $COORD_ELEMENT"'
  coordctl recv --ack --follow --capacity 100 jobs -- cat
  coordctl recv --ack --follow --grace 20s --max-attempts 5 jobs -- cat
  coordctl recv -n --reasons jobs.dead`,
		Annotations: map[string]string{},
	}
	f.Flags = run.NewFlags(a, cmd)
	f.RegisterWait(cmd)
	f.RegisterNonblock(cmd)
	f.retry.register(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.reasons, "reasons", false, "print the failure reason with each dead letter")
	flags.BoolVar(&f.ack, "ack", false, "run a command and acknowledge the element if the command succeeds")
	flags.BoolVar(&f.follow, "follow", false, "keep receiving until the channel is closed and empty")
	flags.BoolVar(&f.raw, "raw", false, "do not print a newline after each element")
	flags.IntVar(&f.count, "count", 1, "number of elements to receive")
	flags.IntVar(&f.rejectCode, "reject-exit-code", 0, "dead-letter the element immediately if the command exits with `CODE`")
	flags.Var(&f.maxWorkerBackoff, "max-worker-backoff", "after a failure, wait at most `DUR` between retries; 0 disables the backoff")
	flags.IntVar(&f.capacity, "capacity", client.AnyCapacity, capacityHelp)
	flags.StringVar(&f.codec, "codec", "raw", codecHelp)
	onFlagError := cmd.FlagErrorFunc()
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if !slices.Contains(a.Args, "--ack") {
			return app.ArgError(cmd, err)
		}
		cmd.Annotations[app.RunsCommand] = ""
		return onFlagError(cmd, err)
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.ack {
			cmd.Annotations[app.RunsCommand] = ""
			return recvAckCommand(a, cmd, &f, args)
		}
		return recvPrintCommand(a, cmd, &f, args)
	}
	return cmd
}

// recvPrintCommand implements recv without --ack.
func recvPrintCommand(a *app.App, cmd *cobra.Command, f *recvFlags, args []string) error {
	for _, name := range append(retryFlagNames(), "conflict-exit-code", "ttl", "kill-after", "max-run", "grace", "reject-exit-code", "max-worker-backoff") {
		if cmd.Flags().Changed(name) {
			return app.UsageError(cmd, "--"+name+" needs --ack, because recv only runs a command in that mode")
		}
	}
	w := waitFlags{f.Nonblock, f.Wait}
	if err := w.validate(cmd); err != nil {
		return err
	}
	switch {
	case cmd.ArgsLenAtDash() >= 0:
		return app.UsageError(cmd, "a COMMAND needs --ack")
	case len(args) != 1 || args[0] == "":
		return app.UsageError(cmd, "expected one CHANNEL")
	case f.raw && f.reasons:
		return app.UsageError(cmd, "--raw and --reasons cannot be combined")
	case f.count < 1:
		return app.UsageError(cmd, "--count must be at least 1")
	case f.follow && cmd.Flags().Changed("count"):
		return app.UsageError(cmd, "--follow and --count cannot be combined")
	}
	r := &receiver{App: a, recvFlags: f, waitFlags: w, name: args[0], action: "recv " + display.Quote(args[0])}
	return a.WithSession(cmd.Context(), r.action, func(ctx context.Context, c *client.Client) error {
		return a.UntilReaderGone(ctx, func(ctx context.Context) error { return r.run(ctx, c) })
	})
}

// A receiver implements recv without --ack.
type receiver struct {
	*app.App
	*recvFlags
	waitFlags
	name    string
	action  string
	client  *client.Client
	retrier app.Retrier
	unknown error // the error from the last receive that might have lost an element
}

func (r *receiver) run(ctx context.Context, c *client.Client) error {
	r.client = c
	capacity := run.Capacity{Given: r.capacity}
	if r.follow || r.count > 1 {
		capacity.Learn(ctx, c, r.name, time.Duration(r.Timeout))
	}
	channel := func() *client.Chan[[]byte] {
		return client.NewChan[[]byte](c, r.name, capacity.Current(), client.WithCodec(newRawCodec(r.codec)))
	}
	obstacle := func(ctx context.Context) string { return recvBlockedText(ctx, c, r.name) }
	next := r.printNext
	if r.reasons {
		next = r.printNextWithReason
	}
	for received := 0; r.follow || received < r.count; received++ {
		began := time.Now()
		ok, err := next(ctx, channel(), obstacle)
		for err != nil && r.mayRetry(ctx, &capacity, began, err) {
			ok, err = next(ctx, channel(), obstacle)
		}
		if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitFailed { // that code means a drained channel
			f.Code = app.ExitCoordctl
		}
		if err != nil {
			return app.WithMismatchHint(err, "channel", r.name)
		}
		r.retrier.Succeeded()
		if !ok {
			if r.follow {
				return r.unknown
			}
			reason := "the channel is closed and empty"
			if received > 0 {
				reason += fmt.Sprintf(" after %d of %s", received, display.Plural(r.count, "element"))
			}
			return &app.Failure{Action: r.action, Reason: reason, Code: app.ExitFailed}
		}
	}
	return nil
}

// mayRetry reports whether to retry a failed receive. The began argument is the time of the first attempt. With
// --follow, mayRetry applies the error policy for as long as -n and -w allow.
func (r *receiver) mayRetry(ctx context.Context, capacity *run.Capacity, began time.Time, err error) bool {
	if errors.Is(app.AsFailure(err).Err, client.ErrMismatch) {
		return capacity.Forget() || r.follow && capacity.Adopt(r.Log(), r.action, err)
	}
	if errors.Is(app.AsFailure(err).Err, client.ErrUnknown) {
		r.unknown = err
	}
	mayWait := !r.nonblock && (r.wait == 0 || time.Since(began) < time.Duration(r.wait))
	return r.follow && mayWait && r.retrier.Retry(ctx, r.Log(), r.action, err)
}

// printNext receives an element and prints it. It returns false if the channel is closed and empty.
func (r *receiver) printNext(ctx context.Context, ch *client.Chan[[]byte], obstacle func(context.Context) string) (bool, error) {
	element := ch.OnRecv()
	if err := r.selectCase(ctx, r.App, r.client, element, obstacle, r.action); err != nil || !element.OK {
		return false, err
	}
	return true, r.print(element.Value)
}

// printNextWithReason is like printNext, but for --reasons. It receives with an acknowledgement, because
// only such a receive returns the failure reason.
func (r *receiver) printNextWithReason(ctx context.Context, ch *client.Chan[[]byte], obstacle func(context.Context) string) (bool, error) {
	element := ch.OnRecvAck()
	if err := r.selectCase(ctx, r.App, r.client, element, obstacle, r.action); err != nil || element.Delivery == nil {
		return false, err
	}
	if err := r.printDeadLetter(element.Delivery.Value, element.Delivery.DeadLetter); err != nil {
		return false, err
	}
	ctx, cancel := r.WithAnswerTimeout(context.WithoutCancel(ctx))
	defer cancel()
	return true, app.SessionError(r.action, element.Delivery.Ack(ctx))
}

func (r *receiver) printDeadLetter(element []byte, l *client.DeadLetter) error {
	switch {
	case l == nil:
		return r.print(element)
	case r.Output == app.FormatJSON:
		return r.PrintJSONLine(struct {
			app.BytesJSON
			DeadLetter app.DeadLetterJSON `json:"dead_letter"`
		}{app.NewBytesJSON(element), app.DeadLetterJSON{Channel: l.Channel, Attempts: int64(l.Attempts), Reason: l.Reason}})
	}
	return r.PrintText(fmt.Sprintf("%s\tfrom %s after %s: %s\n", element, display.QuoteFull(l.Channel), display.Plural(l.Attempts, "attempt"), app.ReasonText(l.Reason)))
}

func (r *receiver) print(element []byte) error {
	switch {
	case r.Output == app.FormatJSON:
		return r.PrintJSONLine(app.NewBytesJSON(element))
	case r.raw:
		return r.PrintText(string(element))
	}
	return r.PrintText(string(element) + "\n")
}

// recvBlockedText returns why a receiver has to wait, or "" if the cluster does not respond.
func recvBlockedText(ctx context.Context, c *client.Client, name string) string {
	d, err := c.Describe(ctx, client.KindChan, name)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return run.EmptyChannelText(0)
	case err != nil:
		return ""
	}
	return run.NothingReadyText(d)
}

// recvAckCommand implements recv --ack.
func recvAckCommand(a *app.App, cmd *cobra.Command, f *recvFlags, args []string) error {
	for _, name := range []string{"raw", "count", "reasons"} {
		if cmd.Flags().Changed(name) {
			return app.UsageError(cmd, "--"+name+" cannot be combined with --ack, which prints nothing")
		}
	}
	if f.capacity == 0 {
		return app.UsageError(cmd, "--ack needs a capacity of 1 or more")
	}
	if cmd.Flags().Changed("reject-exit-code") && (f.rejectCode < 1 || f.rejectCode > 255) {
		return app.UsageError(cmd, fmt.Sprintf("--reject-exit-code %d is out of range: use 1 to 255", f.rejectCode))
	}
	if cmd.Flags().Changed("max-worker-backoff") && !f.follow {
		return app.UsageError(cmd, "--max-worker-backoff needs --follow")
	}
	name, o, err := f.Parse(cmd, args)
	if err != nil {
		return err
	}
	source := run.ElementSource{
		Name: name, Capacity: f.capacity, Codec: newRawCodec(f.codec), Follow: f.follow,
		RejectCode: f.rejectCode, MaxBackoff: min(time.Duration(f.maxWorkerBackoff), core.MaxDelay),
	}
	if f.retry.given(cmd) {
		p, err := f.retry.policy(cmd, name)
		if err != nil {
			return err
		}
		source.Policy = &p
	}
	return run.ForElements(cmd.Context(), a, o, source)
}
