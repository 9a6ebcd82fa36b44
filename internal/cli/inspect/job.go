package inspect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

func jobCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "job",
		Short: "List or remove the jobs in a channel",
		Example: `  coordctl job ls jobs
  coordctl job rm jobs 3-17`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(jobListCommand(a), jobRemoveCommand(a))
	return group
}

func jobRemoveCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "rm CHANNEL ID...",
		Short: "Remove jobs from a channel",
		Long: `Permanently remove jobs from a channel, without disturbing the others. Each ID comes from
"coordctl job ls". To remove a dead letter, use the dead-letter channel and the ID that the
job has there. This command requires admin permission on the channel.

A running job is not interrupted. It is removed when its attempt ends, and is not retried.

The result is printed for each ID; with -o json, each is a single line. If a job is not
found, coordctl continues with the next one. After any other error, it stops.

Exit codes: 0 all jobs removed, 3 a job was not found, 5 rejected by the cluster,
76 outcome unknown.`,
		Example: `  coordctl job rm jobs 3-17
  coordctl job rm jobs.dead 4-1 4-2 -o json`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(2, math.MaxInt),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case args[0] == "":
				return app.UsageError(cmd, "CHANNEL is empty")
			case slices.Contains(args[1:], ""):
				return app.UsageError(cmd, "ID is empty")
			}
			return a.WithNodes(func(n *app.Nodes) error { return removeJobs(cmd.Context(), a, n, args[0], args[1:]) })
		},
	}
}

// A removal is the result of removing one job.
type removal struct {
	ID     string `json:"id"`
	Result string `json:"result"`          // removed, not_found or unknown
	State  string `json:"state,omitempty"` // the state that a removed job was in

	text string
}

func removeJobs(ctx context.Context, a *app.App, n *app.Nodes, channel string, ids []string) error {
	action, missing := "job rm "+display.Quote(channel), 0
	for i, id := range ids {
		r, err := removeJob(ctx, n, action+" "+display.Quote(id), channel, id)
		if r != nil {
			if err := r.print(a); err != nil {
				return err
			}
		}
		if isNotFound(err) {
			missing++
		} else if err != nil {
			if f, ok := errors.AsType[*app.Failure](err); ok && i+1 < len(ids) {
				f.Reason += fmt.Sprintf(" (%s not tried)", display.Plural(len(ids)-i-1, "later job"))
			}
			return err
		}
	}
	if missing == 0 {
		return nil
	}
	return &app.Failure{
		Action: action, Reason: display.Plural(missing, "job") + " not found", Code: app.ExitNotFound,
		Hint: "to see the current IDs, run: " + a.CommandPrefix() + "job ls " + shell.Operand(channel),
	}
}

// removeJob removes one job. The removal is nil if the call failed without any effect, for a reason other than a
// missing job.
func removeJob(ctx context.Context, n *app.Nodes, action, channel, id string) (*removal, error) {
	var state coordv1.JobState
	err := n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewUsageServiceClient(conn).RemoveJob(ctx, &coordv1.RemoveJobRequest{Name: channel, Id: id})
		state = r.GetState()
		return app.WithUpgradeHint(action, err)
	})
	job := "job " + display.Quote(id)
	switch f, _ := errors.AsType[*app.Failure](app.WithOutcome(err)); {
	case err == nil && state == coordv1.JobState_JOB_STATE_RUNNING:
		return &removal{id, "removed", jobStateName(state), job + " is running and was not interrupted; it is removed when this attempt ends, and is not retried"}, nil
	case err == nil:
		return &removal{id, "removed", jobStateName(state), "removed " + job + ", which was " + jobStateText(state)}, nil
	case f != nil && (f.Code == app.ExitUnknown || f.Code == app.ExitNotFound && f.MaybeDone): // a retry finds nothing if the first call succeeded
		f.Code, f.Hint = app.ExitUnknown, app.OutcomeUnknownHint
		return &removal{id, "unknown", "", job + " may or may not have been removed"}, f
	case isNotFound(err):
		return &removal{id, "not_found", "", job + " was not found; it may have finished, become a dead letter or been removed"}, err
	}
	return nil, err
}

func (r *removal) print(a *app.App) error {
	if a.Output == app.FormatJSON {
		return a.PrintJSONLine(r)
	}
	return a.PrintText(r.text + "\n")
}
