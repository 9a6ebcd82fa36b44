package data

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// sendFlags are the flags of send.
type sendFlags struct {
	waitFlags
	lines, raw         bool
	capacity, priority int
	after              app.Duration
	resize             int
	codec              string
}

const sendHelp = `Send each VALUE to the channel, in order.

With --lines, or if the only VALUE is -, send each line of standard input as a value. Line
endings and any byte order mark are stripped, and UTF-16 is converted to UTF-8. With
--raw, send all of standard input unchanged as a single value.

With --codec json, each value must be valid JSON. To get one value per line, use jq -c.

Values are limited to 64 KiB. send blocks while the channel's buffer is full. On an
unbuffered channel (capacity 0), it blocks until a receiver is ready. -w limits the wait
for each value.

Values that are ready are sent in batches, except with -n, --after or --priority, which
need one commit per value. A line never waits for the next one. If standard error is a
terminal, send shows its progress after a second.

The first caller to pass --capacity creates the channel; later callers must pass the same
capacity or omit the flag. Without --capacity, send waits until the channel exists. The
cluster removes an open channel when it is empty and has no waiters.

With --after, send returns as usual, but the values cannot be received until the delay has
elapsed. Delayed values count against the capacity, which must be at least 1.

--resize changes the capacity without sending anything. Buffered elements are kept, even
if they exceed the new capacity. A resized channel persists until you delete it. It
accepts any non-zero --capacity, so old and new versions of a program can run side by
side.

Exit codes:

    0  sent
    4  the send would block (with -n)
    5  the channel is closed or has a different capacity or codec, or a value is invalid
    6  cluster unavailable
   76  outcome unknown: some values may have been sent
  124  timed out (with -w)

The values sent are always a prefix of the input. After a failure or a signal, the message
on standard error says how many were sent, which ones are in doubt, and where to resume.`

func sendCommand(a *app.App) *cobra.Command {
	var f sendFlags
	cmd := &cobra.Command{
		Use:   "send [flags] CHANNEL VALUE...\n  coordctl send [flags] CHANNEL --lines | --raw\n  coordctl send --resize N CHANNEL",
		Short: "Send to a channel",
		Long:  sendHelp,
		Example: `  coordctl send --capacity 100 jobs one two
  ls | coordctl send --capacity 100 jobs --lines
  date | gzip | coordctl send --capacity 100 archives --raw
  coordctl send -n --priority 1 jobs urgent
  coordctl send --capacity 100 --after 10m jobs reminder
  coordctl send --resize 500 jobs`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, math.MaxInt),
	}
	flags := cmd.Flags()
	f.register(cmd)
	flags.BoolVar(&f.lines, "lines", false, "send each line of standard input")
	flags.BoolVar(&f.raw, "raw", false, "send all of standard input as one value, which may be binary")
	flags.IntVar(&f.capacity, "capacity", client.AnyCapacity, capacityHelp)
	flags.IntVar(&f.priority, "priority", 0, "elements with a higher priority are received first")
	flags.Var(&f.after, "after", "delay delivery by `DUR`, up to 366d")
	flags.IntVar(&f.resize, "resize", 0, "change the capacity to `N` (1 to 1048576) without sending anything")
	flags.StringVar(&f.codec, "codec", "raw", codecHelp)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("resize") {
			return resizeChannel(a, cmd, args, f.resize)
		}
		if err := f.validate(cmd); err != nil {
			return err
		}
		values := args[1:]
		f.lines = f.lines || len(values) == 1 && values[0] == "-"
		switch {
		case args[0] == "":
			return app.UsageError(cmd, "CHANNEL is empty")
		case time.Duration(f.after) > core.MaxDelay:
			return app.UsageError(cmd, "--after must be at most 366d")
		case f.after > 0 && f.capacity == 0:
			return app.UsageError(cmd, "--after needs a capacity of 1 or more")
		case f.raw && cmd.Flags().Changed("lines"), f.raw && !f.lines && len(values) > 0:
			return app.UsageError(cmd, "--raw sends standard input as one value, so it cannot be combined with VALUE or --lines")
		case f.lines && len(values) > 0 && !slices.Equal(values, []string{"-"}):
			return app.UsageError(cmd, "VALUE and --lines cannot be combined")
		case !f.lines && !f.raw && len(values) == 0:
			return app.UsageError(cmd, "VALUE is missing; pass - or --lines to send lines from standard input")
		}
		f.lines = f.lines && !f.raw // with --raw, the argument "-" does not imply --lines
		s := &sender{App: a, sendFlags: &f, name: args[0], action: "send " + display.Quote(args[0])}
		return s.withPosition(a.WithSession(cmd.Context(), s.action, func(ctx context.Context, c *client.Client) error {
			return s.run(ctx, c, values)
		}))
	}
	return cmd
}

const capacityHelp = "channel capacity, 0 to 1048576; -1 accepts any capacity"

// resizeChannel implements send --resize.
func resizeChannel(a *app.App, cmd *cobra.Command, args []string, capacity int) error {
	for _, name := range []string{"lines", "raw", "after", "capacity", "priority", "codec", "nonblock", "wait"} {
		if cmd.Flags().Changed(name) {
			return app.UsageError(cmd, "--"+name+" cannot be combined with --resize, which sends nothing")
		}
	}
	switch {
	case len(args) != 1 || args[0] == "":
		return app.UsageError(cmd, "expected one CHANNEL and no VALUE, because --resize sends nothing")
	case capacity < 1 || capacity > core.MaxCapacity:
		return app.UsageError(cmd, "--resize must be between 1 and 1048576")
	}
	action := "send --resize " + display.Quote(args[0])
	return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.WithAnswerTimeout(ctx)
		defer cancel()
		err := app.SessionError(action, client.NewChan[[]byte](c, args[0], client.AnyCapacity).Resize(ctx, capacity))
		if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitNotFound {
			f.Reason = noSuchChannel
			f.Hint = "pass --capacity the next time you use the channel"
		}
		return err
	})
}

// noSuchChannel explains why a previously used channel might not be found.
const noSuchChannel = "there is no such channel (open channels are removed when empty)"

func closeCommand(a *app.App) *cobra.Command {
	capacity, codec := client.AnyCapacity, "raw"
	cmd := &cobra.Command{
		Use:   "close [--capacity N] CHANNEL",
		Short: "Close a channel",
		Long: `Close a channel. Further sends fail, but receivers can still drain the remaining elements,
including delayed ones. The channel stays closed until you remove it with coordctl delete.

An open channel is removed automatically when it becomes empty. To close a channel that
might have been removed, pass --capacity. coordctl then recreates the channel if needed.

Exit codes: 0 closed, 3 channel not found, 5 the channel is already closed or has a
different capacity or codec.`,
		Example: `  coordctl close jobs
  coordctl close --capacity 100 jobs`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
	}
	cmd.Flags().IntVar(&capacity, "capacity", capacity, capacityHelp)
	cmd.Flags().StringVar(&codec, "codec", codec, codecHelp)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		action := "close " + display.Quote(args[0])
		return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
			ctx, cancel := a.WithAnswerTimeout(ctx)
			defer cancel()
			err := client.NewChan[[]byte](c, args[0], capacity, client.WithCodec(newRawCodec(codec))).CloseContext(ctx)
			err = app.WithMismatchHint(app.SessionError(action, err), "channel", args[0])
			if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitNotFound {
				f.Reason, f.Hint = noSuchChannel, "pass --capacity N to create and close it"
			}
			return err
		})
	}
	return cmd
}
