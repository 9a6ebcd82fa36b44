package cleanup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	stopWait = 2 * time.Second // after a signal, how long to wait for the call in flight to report what it did
)

// A task describes the cleanup that the user requested.
type task struct {
	action  string // used in error messages
	verb    string // such as "delete"
	past    string // such as "deleted"
	noun    string // the unit that is counted, such as "element"
	whyLeft string // why some items remain, and what to do about it

	whyAlsoLeft string // prepended to whyLeft if more items remain than planned

	unattended  bool // the task may run without a terminal and without --yes
	changesLeft bool // the task also modifies the items that remain

	// countsLeft is true if each step reports how many items remain, and false if only the plan does.
	countsLeft bool

	parts []*part
	find  func(context.Context, *app.Nodes) ([]*part, error) // if non-nil, computes the parts field
}

// A part is a single UsageService cleanup, which covers one kind, client or channel.
type part struct {
	noun, scope string // such as "element" and "of channel jobs"
	call        partCall
	plan        *coordv1.CleanupProgress
	rest        *part // the part for any items that the plan does not cover, or nil
}

// A partCall returns the plan if token is empty. Otherwise it executes the next steps of the plan.
type partCall func(ctx context.Context, c coordv1.UsageServiceClient, token string) (answer, error)

type answer interface {
	GetProgress() *coordv1.CleanupProgress
}

// A driver executes one task.
type driver struct {
	*app.App
	task
	dryRun, yes bool

	nodes    *app.Nodes
	answered bool // a node has responded, so the endpoints are correct
	planned  result
	done     result
}

// newDriver returns a driver for cmd, and registers the flags that all cleanups share.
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

// plan asks the cluster what each part would remove.
func (d *driver) plan(ctx context.Context) (err error) {
	if d.find != nil {
		if d.parts, err = d.find(ctx, d.nodes); err != nil {
			return err
		}
	}
	progress := d.NewProgress("counting", int64(len(d.parts)), display.Count)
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

// work returns the number of items that a call has changed, or that a plan would change.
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

// asks reports whether to prompt for confirmation, which requires a terminal and the absence of --yes.
func (d *driver) asks() bool { return !d.yes && d.CanConfirm() }

func (d *driver) confirm(ctx context.Context) error {
	if d.yes || d.asks() && d.plannedWork() == 0 || !d.asks() && d.unattended {
		return nil
	}
	return d.Confirm(ctx, d.action)
}

// carryOut executes all parts, and accumulates the results in d.done.
func (d *driver) carryOut(ctx context.Context) error {
	progress := d.NewProgress(d.past, d.plannedWork(), display.Count)
	defer progress.End()
	for _, p := range d.parts {
		token := p.plan.GetNextPageToken()
		if d.work(p.plan) == 0 { // the plan that the user confirmed removes nothing here
			token = ""
		}
		if token == "" || !d.countsLeft {
			d.done.Left += p.plan.GetLeft()
		}
		for token != "" {
			step, err := d.call(ctx, p, token, progress)
			if err != nil {
				return app.WithOutcome(err)
			}
			d.done.Removed += step.GetRemoved()
			d.done.Left += step.GetLeft()
			progress.Add(d.work(step))
			token = step.GetNextPageToken()
		}
	}
	return nil
}

// call makes one call for a part. If the cluster has no leader, it retries until --timeout expires.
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
		d.answered = d.answered || err == nil || rpcerror.ReasonOf(err) == coordv1.Reason_REASON_NO_LEADER
		d.done.AtLeast = d.done.AtLeast || token != "" && err != nil // even a rejected call may have committed some steps
		return err
	}, func(f *app.Failure) bool {
		retry := d.answered && (f.IsOutage() || rpcerror.ReasonOf(f.Err) == coordv1.Reason_REASON_UNKNOWN_OUTCOME)
		if retry {
			progress.Show("waiting for a leader")
		}
		return retry
	})
	return step, err
}
