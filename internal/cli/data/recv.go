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
	"coordd.dev/internal/humanize"
)

// recvFlags are the flags of recv. Those of package run need --ack, except for -n and -w.
type recvFlags struct {
	*run.Flags
	retry            retryFlags
	reasons          bool
	ack, follow, raw bool
	capacity         int
	codec            string
	count            int
	rejectCode       int
}

const recvHelp = `Receive an element from the channel and print it. --count receives several, and --follow
all until the channel is closed and empty. An element is removed when it is received, so
it is lost if coordctl fails to print it (at most once). --reasons is for dead-letter
channels: it also prints why each element was given up, after a tab or as JSON, and
removes the element only after that.

With --ack, run COMMAND for an element, and remove the element only if COMMAND exits
with 0 (at least once). Otherwise, also if this machine dies, the element is delivered
again: the first time at its old place, later behind all others. The channel needs a
capacity of 1 or more.

With --follow, COMMAND runs for one element after the other, also after a failure or an
outage. From a failure until its next success, the worker pauses before each element, for
100ms to 10s, and lets other workers go first. A signal ends coordctl together with the
running COMMAND, or with --grace after it; an interrupted attempt does not count.

If an element can never succeed, let COMMAND exit with the code of --reject-exit-code.
The element then becomes a dead letter at once, and the worker does not pause.

` + retryHelp + ` Without them, recv leaves the policy as it is.
coordctl retry-policy --remove removes it, and coordctl redrive sends dead letters back.
If there is no policy, attempts have no limit, and --max-run also ends the worker.

COMMAND finds the element on its standard input and in COORD_ELEMENT, unless it contains
a NUL byte. COORD_ATTEMPT counts its attempts. COORD_FENCING_TOKEN is higher in each
attempt. For a dead letter, COORD_DEAD_CHANNEL, COORD_DEAD_ATTEMPTS and COORD_DEAD_REASON
say where, when and why it was given up.

Exit codes without --ack:

    0  received; with --follow, the channel is closed and empty
    1  the channel is closed and empty
    4  there is nothing to receive, and -n is set
    5  refused by the cluster
  124  --wait is over

With --ack, the exit codes are those at the end. There, 75 also means that the channel is
closed and empty; with --follow, that is 0.

` + run.Help

func recvCommand(a *app.App) *cobra.Command {
	var f recvFlags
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
	flags.BoolVar(&f.reasons, "reasons", false, "also print why a dead letter was given up")
	flags.BoolVar(&f.ack, "ack", false, "run a command, and acknowledge the element if the command succeeds")
	flags.BoolVar(&f.follow, "follow", false, "go on until the channel is closed and empty")
	flags.BoolVar(&f.raw, "raw", false, "print no newline after an element")
	flags.IntVar(&f.count, "count", 1, "number of elements to receive")
	flags.IntVar(&f.rejectCode, "reject-exit-code", 0, "exit `CODE` with which the command makes its element a dead letter at once")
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

// recvPrintCommand carries out recv without --ack.
func recvPrintCommand(a *app.App, cmd *cobra.Command, f *recvFlags, args []string) error {
	for _, name := range append(retryFlagNames(), "conflict-exit-code", "ttl", "kill-after", "max-run", "grace", "reject-exit-code") {
		if cmd.Flags().Changed(name) {
			return app.UsageError(cmd, "--"+name+" needs --ack: without it, recv runs no command")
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
	r := &receiver{App: a, recvFlags: f, waitFlags: w, name: args[0], action: "recv " + humanize.Quote(args[0])}
	return a.WithSession(cmd.Context(), r.action, func(ctx context.Context, c *client.Client) error {
		return a.UntilReaderGone(ctx, func(ctx context.Context) error { return r.run(ctx, c) })
	})
}

// A receiver carries out recv without --ack.
type receiver struct {
	*app.App
	*recvFlags
	waitFlags
	name   string
	action string
}

func (r *receiver) run(ctx context.Context, c *client.Client) error {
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
		ok, err := next(ctx, channel(), obstacle)
		if !ok && err != nil && app.AsFailure(err).Code == app.ExitRefused && capacity.Forget() {
			ok, err = next(ctx, channel(), obstacle)
		}
		if err != nil {
			return app.WithMismatchHint(err, "channel", r.name)
		}
		if !ok {
			if r.follow {
				return nil
			}
			reason := "the channel is closed and empty"
			if received > 0 {
				reason += fmt.Sprintf(" after %d of %s", received, humanize.Plural(r.count, "element"))
			}
			return &app.Failure{Action: r.action, Reason: reason, Code: app.ExitFailed}
		}
	}
	return nil
}

// printNext receives an element and prints it. It returns false if the channel is closed and empty.
func (r *receiver) printNext(ctx context.Context, ch *client.Chan[[]byte], obstacle func(context.Context) string) (bool, error) {
	element := ch.OnRecv()
	if _, err := r.selectCase(ctx, r.App, element, obstacle, r.action); err != nil || !element.OK {
		return false, err
	}
	return true, r.print(element.Value)
}

// printNextWithReason is printNext for --reasons. Only a receiver that acknowledges gets the reason.
func (r *receiver) printNextWithReason(ctx context.Context, ch *client.Chan[[]byte], obstacle func(context.Context) string) (bool, error) {
	element := ch.OnRecvAck()
	if _, err := r.selectCase(ctx, r.App, element, obstacle, r.action); err != nil || element.Delivery == nil {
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
	return r.PrintText(fmt.Sprintf("%s\tfrom %s after %s: %s\n", element, humanize.QuoteFull(l.Channel), humanize.Plural(l.Attempts, "attempt"), app.ReasonText(l.Reason)))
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

// recvBlockedText returns why a receiver has to wait, or "" if the cluster does not answer.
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

// recvAckCommand carries out recv --ack.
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
		return app.UsageError(cmd, fmt.Sprintf("--reject-exit-code %d is out of range: 1 to 255", f.rejectCode))
	}
	name, o, err := f.Parse(cmd, args)
	if err != nil {
		return err
	}
	source := run.ElementSource{Name: name, Capacity: f.capacity, Codec: newRawCodec(f.codec), Follow: f.follow, RejectCode: f.rejectCode}
	if f.retry.given(cmd) {
		p, err := f.retry.policy(cmd, name)
		if err != nil {
			return err
		}
		source.Policy = &p
	}
	return run.ForElements(cmd.Context(), a, o, source)
}
