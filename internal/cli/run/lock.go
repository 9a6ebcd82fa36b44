package run

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

func lockCommand(a *app.App) *cobra.Command {
	var shared, exclusive bool
	var minHold app.Duration
	cmd := &cobra.Command{
		Use:   "lock [flags] NAME -- COMMAND [ARG...]",
		Short: "Run a command under a lock",
		Long:  "Run a command while holding the lock NAME. The lock is exclusive unless you pass -s.\n\n" + Help,
		Example: `  coordctl lock deploy -- sleep 1
  coordctl lock -n backup -- echo "mine"           # exit with 75 if the lock is held
  coordctl lock -w 30 -E 0 backup -- echo "mine"   # give up after 30s and exit with 0
  coordctl lock -s report -- echo "reading"        # share the lock with other readers
  coordctl lock -n --hold-at-least 1m poll -- date # at most once a minute
  coordctl lock demo -- sh -c 'echo $COORD_FENCING_TOKEN'`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f := NewFlags(a, cmd)
	f.RegisterWait(cmd)
	f.RegisterNonblock(cmd)
	flags := cmd.Flags()
	flags.BoolVarP(&shared, "shared", "s", false, "acquire a shared (read) lock")
	flags.BoolVarP(&exclusive, "exclusive", "x", false, "acquire an exclusive (write) lock; this is the default")
	flags.Var(&minHold, "hold-at-least", "hold the lock for at least this long, even after coordctl exits; up to 24h")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if shared && exclusive {
			return app.UsageError(cmd, "-s and -x cannot be combined")
		}
		if time.Duration(minHold) > core.MaxMinHold {
			return app.UsageError(cmd, "--hold-at-least "+display.Duration(time.Duration(minHold))+" is more than 24h; for longer periods, use coordctl once --keep")
		}
		name, o, err := f.Parse(cmd, args)
		if err != nil {
			return err
		}
		return Under(cmd.Context(), a, o, lockClaim(name, shared, o.nonblock, time.Duration(minHold)))
	}
	return cmd
}

// lockClaim returns a Claim that acquires a lock.
func lockClaim(name string, shared, nonblock bool, minHold time.Duration) Claim {
	return Claim{
		Kind: client.KindLock, Name: name, share: share{shared: shared}, minHold: minHold,
		Exposure: exposedTo("another client may get the lock"),
		Acquire: func(ctx context.Context, c *client.Client) (Hold, error) {
			option := client.WithMinHold(minHold)
			switch {
			case shared && nonblock:
				return asHold(c.RWMutex(name, option).TryRLockContext(ctx))
			case shared:
				return asHold(c.RWMutex(name, option).RLockContext(ctx))
			case nonblock:
				return asHold(c.Mutex(name, option).TryLockContext(ctx))
			}
			return asHold(c.Mutex(name, option).LockContext(ctx))
		},
	}
}
