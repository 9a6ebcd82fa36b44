package cleanup

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

const (
	stopWait = 2 * time.Second // after a signal, for the answer that says what the last call has done
)

// A task is a cleanup that a command line asks for.
type task struct {
	action  string // for errors
	verb    string // such as "delete"
	past    string // such as "deleted"
	noun    string // what it counts
	whyLeft string // why some stay, and what helps

	whyAlsoLeft string // precedes whyLeft if more stay than the plan has said

	unattended  bool // it goes ahead without a terminal and without --yes
	changesLeft bool // it also acts on what stays

	// countsLeft is false if only the plan says how many stay.
	countsLeft bool

	parts []*part
	find  func(context.Context, *app.Nodes) ([]*part, error) // if not nil, it returns the parts
}

// A part is one cleanup of the UsageService: that of a kind, a client or a channel.
type part struct {
	noun, scope string // such as "element" and "of channel jobs"
	call        partCall
	plan        *coordv1.CleanupProgress
	rest        *part // set with the plan, if that covers only some of the things
}

// A partCall returns the plan if token is empty, and otherwise takes the next steps.
type partCall func(ctx context.Context, c coordv1.UsageServiceClient, token string) (answer, error)

type answer interface {
	GetProgress() *coordv1.CleanupProgress
}

// A driver carries out one task.
type driver struct {
	*app.App
	task
	dryRun, yes bool

	nodes    *app.Nodes
	answered bool // by any node, so the endpoints are right
	planned  result
	done     result
}

// newDriver gives cmd the flags that all cleanups have.
func newDriver(a *app.App, cmd *cobra.Command) *driver {
	d := &driver{App: a}
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "show what would be removed without changing anything")
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	return d
}

func (d *driver) run(ctx context.Context, t task) (err error) {
	d.task = t
	if d.nodes, err = openNodes(d.App); err != nil {
		return err
	}
	defer d.nodes.Close()
	return d.Interruptible(ctx, func(ctx context.Context) error {
		if err := d.plan(ctx); err != nil {
			return err
		}
		if d.dryRun {
			d.planned.DryRun = true
			return d.print(d.planned, d.planText())
		}
		if d.Output != app.FormatJSON || d.asks() {
			fmt.Fprintln(d.Stderr, d.planText())
		}
		if err := d.confirm(ctx); err != nil {
			return err
		}
		err := d.carryOut(ctx)
		if d.done.Complete = err == nil; d.done.Left > d.planned.Left {
			d.whyLeft = d.whyAlsoLeft + d.whyLeft
		}
		if printErr := d.print(d.done, d.doneText()); err == nil {
			return printErr
		}
		return err
	})
}

// plan asks what each part would do.
func (d *driver) plan(ctx context.Context) (err error) {
	if d.find != nil {
		if d.parts, err = d.find(ctx, d.nodes); err != nil {
			return err
		}
	}
	progress := d.NewProgress("counting", int64(len(d.parts)), humanize.Count)
	defer progress.End()
	for i := 0; i < len(d.parts); i++ {
		p := d.parts[i]
		if p.plan, err = d.call(ctx, p, "", progress); err != nil {
			return err
		}
		d.planned.Removed += p.plan.GetRemoved()
		d.planned.Left += p.plan.GetLeft()
		d.planned.Examples = append(d.planned.Examples, p.plan.GetExamples()...)
		if p.rest != nil {
			d.parts = slices.Insert(d.parts, i+1, p.rest)
		} else {
			progress.Add(1)
		}
	}
	return nil
}

// work returns the number of things that a call has changed, or that a plan would change.
func (d *driver) work(p *coordv1.CleanupProgress) int64 {
	if d.changesLeft {
		return p.GetRemoved() + p.GetLeft()
	}
	return p.GetRemoved()
}

func (d *driver) plannedWork() (sum int64) {
	for _, p := range d.parts {
		sum += d.work(p.plan)
	}
	return sum
}

// asks reports whether a user has to confirm the plan, and can do so.
func (d *driver) asks() bool {
	stdin, isFile := d.Stdin.(*os.File)
	return !d.yes && isFile && app.IsTerminal(stdin) && app.IsTerminal(d.Stderr)
}

func (d *driver) confirm(ctx context.Context) error {
	switch {
	case d.asks() && d.plannedWork() > 0:
		fmt.Fprint(d.Stderr, "This cannot be undone. Continue? [y/N] ")
		line, err := bufio.NewReader(d.ReadStdin(ctx)).ReadString('\n')
		if err != nil {
			fmt.Fprintln(d.Stderr)
		}
		if err != nil || !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(line))) {
			return &app.Failure{Action: d.action, Reason: "not confirmed, so nothing was changed", Code: app.ExitFailed}
		}
	case !d.asks() && !d.yes && !d.unattended:
		return &app.Failure{Action: d.action, Reason: "nothing was changed, because confirmation requires a terminal", Hint: "add --yes", Code: app.ExitUsage}
	}
	return nil
}

// carryOut takes the steps of all parts, and counts them in d.done.
func (d *driver) carryOut(ctx context.Context) error {
	progress := d.NewProgress(d.past, d.plannedWork(), humanize.Count)
	defer progress.End()
	for _, p := range d.parts {
		token := p.plan.GetNextPageToken()
		if d.work(p.plan) == 0 { // the user has not agreed to remove anything here
			token = ""
		}
		if token == "" || !d.countsLeft {
			d.done.Left += p.plan.GetLeft()
		}
		for token != "" {
			step, err := d.call(ctx, p, token, progress)
			if err != nil {
				return err
			}
			d.done.Removed += step.GetRemoved()
			d.done.Left += step.GetLeft()
			progress.Add(d.work(step))
			token = step.GetNextPageToken()
		}
	}
	return nil
}

// call makes one call of a part. While the cluster has no leader, it repeats the call for the time of --timeout.
func (d *driver) call(ctx context.Context, p *part, token string, progress *app.Progress) (*coordv1.CleanupProgress, error) {
	calling, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopWait, cancel) })()
	var step *coordv1.CleanupProgress
	err := d.nodes.Retry(calling, d.action, func(calling context.Context, conn grpc.ClientConnInterface) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		out, err := p.call(calling, coordv1.NewUsageServiceClient(conn), token)
		step = out.GetProgress()
		d.answered = d.answered || err == nil || app.ReasonOf(err) == coordv1.Reason_REASON_NO_LEADER
		d.done.AtLeast = d.done.AtLeast || token != "" && err != nil // even a rejected call may have committed some steps
		return withUpgradeHint(d.action, err)
	}, func(f *app.Failure) bool {
		retry := d.answered && (f.IsOutage() || app.ReasonOf(f.Err) == coordv1.Reason_REASON_UNKNOWN_OUTCOME)
		if retry {
			progress.Show("waiting for a leader")
		}
		return retry
	})
	return step, err
}
