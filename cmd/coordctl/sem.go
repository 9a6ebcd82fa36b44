package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

const semHelp = `Run a command while holding permits of the semaphore NAME.

--limit is the number of permits of the semaphore. The first use stores it, and all
others must give the same. Permits have no fencing token, because several clients hold
some at the same time.

COORD_SLOT has the number of the permit, from 0 to the limit minus 1, which no other
command has at the same time: use it to choose a GPU, a port or a worker id. For several
permits it is a list such as 0,2,3. It is not set for more than 4096 permits, or if a
node of the cluster is too old.

With --group, waiters take turns by group, so that one tenant with many jobs does not
delay the others. Waiters without --group are one group.

--resize changes the limit, and runs no command. Permits that are held stay held, even
if they are more than the new limit; requests that wait for more permits than that are
refused. After it, any --limit is accepted, so that old and new versions of a program
can run side by side.

` + runHelp

func (a *app) semCommand() *cobra.Command {
	var f runFlags
	var resize int64
	var group string
	cmd := &cobra.Command{
		Use:   "sem --limit N [flags] NAME -- COMMAND [ARG...]\n  coordctl sem --resize N NAME",
		Short: "Run a command with permits of a semaphore, or set its limit",
		Long:  semHelp,
		Example: `  coordctl sem --limit 4 build -- echo "one of four"
  coordctl sem --limit 10 --count 3 -n bandwidth -- echo "three of ten"
  coordctl sem --limit 8 --count 2 gpu -- sh -c 'echo "GPUs $COORD_SLOT"'
  coordctl sem --limit 4 --group team-a build -- echo "in turn with other teams"
  coordctl sem --resize 2 build`,
		Annotations: map[string]string{runsCommand: ""},
	}
	a.registerAcquireFlags(cmd, &f)
	registerNonblock(cmd, &f)
	flags := cmd.Flags()
	flags.Int64Var(&f.limit, "limit", 0, "number of permits of the semaphore; required, and the same everywhere")
	flags.Int64Var(&f.count, "count", 1, "number of permits to hold")
	flags.StringVar(&group, "group", "", "take turns with other groups under this `name`, such as a tenant")
	flags.Int64Var(&resize, "resize", 0, "set the limit to `N`, and run no command")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("resize") {
			return a.resizeSemaphore(cmd, args, resize)
		}
		switch {
		case f.limit < 1:
			return usageError(cmd, "--limit N is required: the number of permits of the semaphore, at least 1")
		case f.count < 1:
			return usageError(cmd, "--count must be at least 1")
		case f.count > f.limit:
			return usageError(cmd, fmt.Sprintf("--count %d is more than --limit %d and can never be acquired", f.count, f.limit))
		}
		o, err := a.parseRunOptions(cmd, &f, args, claim{kind: kindSemaphore, count: f.count, limit: f.limit, group: group})
		if err != nil {
			return err
		}
		return a.runWithHold(cmd.Context(), o)
	}
	return cmd
}

// slotEnv returns the variable with the slots of a hold, or nothing if it has none.
func slotEnv(held heldObject) []string {
	var numbers []string
	if hold, ok := held.(*client.Hold); ok {
		for _, slot := range hold.Slots() {
			numbers = append(numbers, strconv.Itoa(slot))
		}
	}
	if len(numbers) == 0 {
		return nil
	}
	return []string{envSlot + "=" + strings.Join(numbers, ",")}
}

// resizeSemaphore carries out sem --resize.
func (a *app) resizeSemaphore(cmd *cobra.Command, args []string, limit int64) error {
	for _, name := range []string{"limit", "count", "group", "nonblock", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run"} {
		if cmd.Flags().Changed(name) {
			return withUsageCode(usageError(cmd, "--"+name+" cannot be combined with --resize, which runs no command"))
		}
	}
	switch {
	case cmd.ArgsLenAtDash() >= 0:
		return withUsageCode(usageError(cmd, "--resize runs no command: leave out -- and what follows"))
	case len(args) != 1 || args[0] == "":
		return withUsageCode(usageError(cmd, "expected one NAME"))
	case limit < 1:
		return withUsageCode(usageError(cmd, "--resize must be at least 1"))
	}
	action := "sem --resize " + humanize.Quote(args[0])
	return a.withSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.withAnswerTimeout(ctx)
		defer cancel()
		return sessionError(action, c.Semaphore(args[0], 0).Resize(ctx, limit))
	})
}
