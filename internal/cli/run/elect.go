package run

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

func electCommand(a *app.App) *cobra.Command {
	var value string
	var priority int
	var observe bool
	cmd := &cobra.Command{
		Use:   "elect [flags] NAME -- COMMAND [ARG...]\n  coordctl elect --observe NAME",
		Short: "Run a command as the elected leader, or watch an election",
		Long: `Campaign in the election NAME and, once elected, run a command as the leader.

The leader publishes a value, such as its address, that other clients can read.
COORD_FENCING_TOKEN is set to the leader's term, which increases with each new leader.

With --observe, print the current leader and every leader change until interrupted. Each
line contains "leader" or "vacant", the term, the value and the client. With -o json, each
line is a JSON object. coordctl prints a warning to standard error if it might have missed
changes, or if the cluster is unreachable for more than a second.

` + Help,
		Example: `  coordctl elect primary -- sh -c 'echo "leading in term $COORD_FENCING_TOKEN"'
  coordctl elect --value 10.0.0.7:80 --priority 1 primary -- sleep 1
  coordctl elect --observe primary
  coordctl elect --observe -o json primary`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f := NewFlags(a, cmd)
	f.RegisterWait(cmd)
	flags := cmd.Flags()
	flags.StringVar(&value, "value", "", "value to publish as the leader, up to 4 KiB (default: host and pid)")
	flags.IntVar(&priority, "priority", 0, "candidate priority; higher priorities are elected first")
	flags.BoolVar(&observe, "observe", false, "watch leader changes instead of running a command")
	plainFlagErrors(a, cmd, "--observe")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if observe {
			return observeCommand(a, cmd, args, (*observer).printLeaders)
		}
		if !flags.Changed("value") {
			value = processName()
		}
		name, argv, err := splitArgs(cmd, args)
		if err != nil {
			return err
		}
		if flags.Changed("wait") && f.Wait == 0 {
			return app.UsageError(cmd, "--wait 0 leaves no time to be elected")
		}
		o, err := f.options(cmd, argv)
		if err != nil {
			return err
		}
		return Under(cmd.Context(), a, o, electionClaim(name, value, priority))
	}
	return cmd
}

// processName returns this process's host name and pid, which are the default for --value.
func processName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s pid %d", host, os.Getpid())
}

// electionClaim returns a Claim that campaigns in an election.
func electionClaim(name, value string, priority int) Claim {
	return Claim{
		Kind: client.KindElection, Name: name, retrier: new(app.Retrier),
		Exposure: exposedTo("another client may become the leader"),
		words: wording{
			missed: "not elected", question: "who the leader is", freed: "another candidate can lead",
			obstacle: func(leaders []client.Holder) string { return holdersText("led", leaders) },
		},
		Acquire: func(ctx context.Context, c *client.Client) (Hold, error) {
			l, err := c.Election(name, client.WithPriority(priority)).Campaign(ctx, value)
			if err != nil {
				return nil, err
			}
			return electionHold{l}, nil
		},
	}
}

// An electionHold is the leadership of an election.
type electionHold struct{ *client.Leadership }

func (h electionHold) Unlock(ctx context.Context) error { return h.Resign(ctx) }
