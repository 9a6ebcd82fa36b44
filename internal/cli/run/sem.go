package run

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

const semHelp = `Run a command while holding permits from the semaphore NAME.

--limit is the total number of permits. The first caller sets it, and later callers must
pass the same value. Permits have no fencing token, because several clients can hold
permits at the same time.

COORD_SLOT is set to the permit's number, from 0 to the limit minus 1. No two commands
hold the same number at once, so you can use it to pick a GPU, a port or a worker ID. If
the command holds several permits, the value is a list such as 0,2,3. The variable is not
set if the command holds more than 4096 permits.

With --group, groups of waiters are served round-robin, so a tenant with many jobs cannot
starve the others. Waiters that omit --group form a single group.

A semaphore persists until you delete it. If you create one per customer or request, pass
--idle-timeout. The timeout is set when the semaphore is created, and --resize clears it.

--resize changes the limit without running a command. Current holders keep their permits,
even if the total exceeds the new limit. If a waiter needs more permits than the new limit
allows, its request is rejected. After a resize, any --limit is accepted, so old and new
versions of a program can run side by side.

` + Help

func semCommand(a *app.App) *cobra.Command {
	var limit, count, resize int64
	var group string
	var idle app.IdleTimeout
	cmd := &cobra.Command{
		Use:   "sem --limit N [flags] NAME -- COMMAND [ARG...]\n  coordctl sem --resize N NAME",
		Short: "Run a command under a semaphore, or change its limit",
		Long:  semHelp,
		Example: `  coordctl sem --limit 4 build -- echo "one of four"
  coordctl sem --limit 10 --count 3 -n bandwidth -- echo "three of ten"
  coordctl sem --limit 8 --count 2 gpu -- sh -c 'echo "GPUs $COORD_SLOT"'
  coordctl sem --limit 4 --group team-a build -- echo "in turn with other teams"
  coordctl sem --limit 2 --idle-timeout 1h exports/customer-42 -- echo "exporting"
  coordctl sem --resize 2 build`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f := NewFlags(a, cmd)
	f.RegisterWait(cmd)
	f.RegisterNonblock(cmd)
	flags := cmd.Flags()
	flags.Int64Var(&limit, "limit", 0, "total number of permits; required, and must be the same for all callers")
	flags.Int64Var(&count, "count", 1, "number of permits to hold")
	flags.StringVar(&group, "group", "", "group `name`, such as a tenant; groups are served round-robin")
	flags.Var(&idle, "idle-timeout", "delete the semaphore after it has been idle this long; applies only on creation")
	flags.Int64Var(&resize, "resize", 0, "change the limit to `N` without running a command")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("resize") {
			return resizeSemaphore(a, cmd, args, resize)
		}
		switch {
		case limit < 1:
			return app.UsageError(cmd, "--limit N is required: pass the total number of permits (at least 1)")
		case count < 1:
			return app.UsageError(cmd, "--count must be at least 1")
		case count > limit:
			return app.UsageError(cmd, fmt.Sprintf("--count %d is more than --limit %d and can never be acquired", count, limit))
		}
		name, o, err := f.Parse(cmd, args)
		if err != nil {
			return err
		}
		return Under(cmd.Context(), a, o, semaphoreClaim(name, share{count: count, limit: limit}, o.nonblock, client.WithGroup(group), idle.Option()))
	}
	return cmd
}

// semaphoreClaim returns a Claim that acquires permits from a semaphore.
func semaphoreClaim(name string, permits share, nonblock bool, opts ...client.HandleOption) Claim {
	return Claim{
		Kind: client.KindSemaphore, Name: name, share: permits,
		Exposure: exposedTo("other clients may get its permits"),
		words: wording{mismatchHint: func(error) string {
			return fmt.Sprintf("pass the existing limit, or change it with: coordctl sem --resize %d %s", permits.limit, shell.Operand(name))
		}},
		Acquire: func(ctx context.Context, c *client.Client) (Hold, error) {
			semaphore := c.Semaphore(name, permits.limit, opts...)
			acquire := semaphore.AcquireHold
			if nonblock {
				acquire = semaphore.TryAcquireHold
			}
			hold, err := acquire(ctx, permits.count)
			if err != nil {
				return nil, err
			}
			return permitHold{hold}, nil
		},
	}
}

// A permitHold is a hold on a semaphore's permits.
type permitHold struct{ *client.Hold }

// passTo passes the permits' slot numbers, if known, to the command in its environment.
func (h permitHold) passTo(cmd *process.Command) {
	var numbers []string
	for _, slot := range h.Slots() {
		numbers = append(numbers, strconv.Itoa(slot))
	}
	if len(numbers) > 0 {
		cmd.Env = append(cmd.Env, envSlot+"="+strings.Join(numbers, ","))
	}
}

// resizeSemaphore implements sem --resize.
func resizeSemaphore(a *app.App, cmd *cobra.Command, args []string, limit int64) error {
	for _, name := range []string{"limit", "count", "group", "idle-timeout", "nonblock", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run", "grace"} {
		if cmd.Flags().Changed(name) {
			return plainUsageError(cmd, "--"+name+" cannot be combined with --resize, which runs no command")
		}
	}
	switch {
	case cmd.ArgsLenAtDash() >= 0:
		return plainUsageError(cmd, "--resize runs no command: omit -- and everything after it")
	case len(args) != 1 || args[0] == "":
		return plainUsageError(cmd, "expected one NAME")
	case limit < 1:
		return plainUsageError(cmd, "--resize must be at least 1")
	}
	action := "sem --resize " + display.Quote(args[0])
	return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.WithAnswerTimeout(ctx)
		defer cancel()
		return app.SessionError(action, c.Semaphore(args[0], 0).Resize(ctx, limit))
	})
}
