package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
)

// A runner implements the subcommands that run a user's command. It acquires the claim, runs the command,
// and releases the claim.
type runner struct {
	*app.App
	*Options
	claim     Claim
	targets   []string
	clusterID string         // set by lookUpCluster; "" if unknown
	subject   string         // the name used in messages, if different from the claim's
	ancestors lineage        // the holds of the enclosing coordctl processes
	signals   chan os.Signal // forwarded to the command; before it starts, a signal cancels the wait
	interrupt *process.InterruptWatch
	launcher  *process.Launcher
	onLost    func(*client.LostError) // may be nil
}

const (
	dialTimeout    = 10 * time.Second // for the cluster's first response
	releaseTimeout = 5 * time.Second  // for confirming the release; allows for a leader change
)

// Under runs the command of o while it holds claim. It returns the exit code of the command as an error,
// unless that is 0.
func Under(ctx context.Context, a *app.App, o *Options, claim Claim) error {
	return withRunner(ctx, a, o, claim, (*runner).acquireAndRun)
}

// withRunner validates the arguments and looks up the command, and then calls run, which contacts the
// cluster.
func withRunner(ctx context.Context, a *app.App, o *Options, claim Claim, run func(*runner, context.Context, *process.Command) error) error {
	targets, err := a.Targets()
	if err != nil {
		return app.AsFailure(err).WithCode(app.ExitCoordctl)
	}
	ancestors, err := parseLineage(a.Getenv(envLineage))
	if err != nil {
		return &app.Failure{Action: envLineage, Reason: err.Error(), Hint: "unset this environment variable", Code: app.ExitCoordctl}
	}
	r := &runner{App: a, Options: o, claim: claim, targets: targets, ancestors: ancestors}
	ctx, err = client.ContextWithLineage(ctx, ancestors.ids()...)
	if err != nil {
		return &app.Failure{Action: envLineage, Reason: err.Error(), Hint: "unset this environment variable", Code: app.ExitCoordctl}
	}
	if err := r.checkNesting(ancestors.withoutIDs(), ancestors.withoutIDs()); err != nil {
		return err
	}
	cmd, fail := process.LookUp(o.argv)
	if fail != nil && claim.Kind != client.KindWaitGroup {
		return fail
	}
	a.Log() // makes standard error non-blocking, even for the final error message
	defer r.catchSignals(ctx)()
	if fail != nil { // join the wait group anyway, so that leaving it cuts it short
		if c, hold, _ := r.acquire(ctx, nil); c != nil {
			r.release(ctx, c, hold)
		}
		return fail
	}
	if !o.confined {
		r.launcher = process.NewLauncher(a)
		defer r.launcher.Close()
	}
	return run(r, ctx, cmd)
}

// catchSignals subscribes r to signals. Call stop after everything has been released.
func (r *runner) catchSignals(ctx context.Context) (stop func()) {
	r.signals = make(chan os.Signal, 16)
	process.CatchSignals(r.signals)
	r.interrupt = process.WatchInterrupts()
	return func() {
		signal.Stop(r.signals)
		app.SetInterrupted(ctx, r.interrupt.Stop())
	}
}

// acquireAndRun acquires r.claim, runs the command, and releases the claim.
func (r *runner) acquireAndRun(ctx context.Context, cmd *process.Command) error {
	c, hold, err := r.acquire(ctx, nil)
	if c != nil {
		defer r.release(ctx, c, hold)
	}
	if err != nil {
		return err
	}
	if task, ok := hold.(taskHold); ok {
		return r.runAndComplete(ctx, c, task, cmd)
	}
	_, err = r.runCommand(c, hold, cmd)
	return err
}

// runCommand runs the command until it exits. It returns a nil child if the command was not started.
func (r *runner) runCommand(c *client.Client, hold Hold, cmd *process.Command) (*process.Child, error) {
	child, err := r.startCommand(c, hold, cmd)
	if err != nil {
		return nil, err
	}
	return child, r.awaitCommand(r.supervisor(hold), hold, child)
}

// startCommand starts the command with environment variables that describe the hold.
func (r *runner) startCommand(c *client.Client, hold holdState, cmd *process.Command) (*process.Child, error) {
	if hold.Err() != nil { // the process was paused after the grant
		return nil, r.lostError(hold, "was not started")
	}
	held := r.claim.ancestor()
	if ids := client.LineageFrom(hold.Context()); len(ids) > 0 {
		held.id = ids[0]
	}
	cmd.Env = childEnv(r.Environ, held, hold.Token(), c.Session().ID, r.ancestors)
	cmd.Env = slices.Concat(cmd.Env, r.clusterEnv(held.id), r.env)
	if input, ok := hold.(inputHold); ok {
		input.passTo(cmd)
	}
	child, fail := r.launcher.Start(cmd)
	if fail != nil {
		return nil, fail
	}
	return child, nil
}

// awaitCommand supervises the command until it exits, and returns the error that determines coordctl's exit code.
// hold is nil if the command holds nothing.
func (r *runner) awaitCommand(s process.Supervisor, hold holdState, child *process.Child) error {
	// Subscribe to SIGWINCH only while the command runs, because the signal must not cancel a wait. coordctl
	// forwards the signal because it cannot know how the command uses it. For example, it makes Apache's httpd
	// stop.
	resizes := make(chan os.Signal, 1)
	signal.Notify(resizes, syscall.SIGWINCH)
	defer signal.Stop(resizes)
	s.Resizes = resizes
	reason := s.Supervise(child)
	r.interrupt.RecordExit(child)
	switch reason {
	case process.HoldLost:
		return r.lostError(hold, child.Outcome())
	case process.MaxRunOver:
		return r.failure(r.timeUp(process.MaxRunOver)+": "+display.Quote(r.argv[0])+" "+child.Outcome(), "", app.ExitTimeout)
	case process.NotStopped, process.GraceOver:
	}
	if status := child.ExitStatus(); status != 0 {
		return app.ExitCode(status)
	}
	return nil
}

// release releases the hold and closes the session. If the cluster does not confirm that in time, the hold
// is released when the lease expires.
func (r *runner) release(ctx context.Context, c *client.Client, hold Hold) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	var err error
	known := hold == nil || errors.Is(hold.Err(), client.ErrLost) // the user knows about the loss already
	if hold != nil {
		err = hold.Unlock(ctx)
		known = known || errors.Is(err, client.ErrLost) // the hold was lost during the release
	}
	closed := make(chan error, 1)
	go func() { closed <- c.Close() }() // runs until the session is closed or the process exits
	select {
	case cerr := <-closed:
		err = errors.Join(err, cerr)
	case <-ctx.Done():
		err = errors.Join(err, ctx.Err())
	}
	if err != nil && !known {
		r.warnf("%s: the cluster has not confirmed the release; %s in %s at the latest",
			r.title(), cmp.Or(r.claim.words.freed, "it will be free"), display.Duration(max(r.ttl, r.claim.minHold)))
	}
}

// title returns what the user asked for, such as "lock deploy".
func (r *runner) title() string {
	return r.verb + " " + cmp.Or(r.subject, display.Quote(r.claim.Name))
}

// warnf writes a line to stderr.
func (r *runner) warnf(format string, args ...any) {
	fmt.Fprintf(r.Log(), "coordctl: "+format+"\n", args...)
}

func (r *runner) failure(reason, hint string, code int) *app.Failure {
	return &app.Failure{Action: r.title(), Reason: reason, Hint: hint, Code: code}
}

// lostError returns the failure of a run whose hold was lost. outcome tells what happened to the
// command.
func (r *runner) lostError(hold holdState, outcome string) *app.Failure {
	return r.failure(lossReason(hold.Err())+"; "+display.Quote(r.argv[0])+" "+outcome, "", app.ExitLost)
}

// lossReason returns why a hold was lost.
func lossReason(err error) string {
	lost, ok := errors.AsType[*client.LostError](err)
	switch {
	case !ok:
		return "lost: the lease could not be renewed in time"
	case lost.Detail != "":
		return "lost: " + lost.Reason.String() + " (" + lost.Detail + ")"
	}
	return "lost: " + lost.Reason.String()
}

// supervisor returns the supervisor of a command that runs under hold.
func (r *runner) supervisor(hold holdState) process.Supervisor {
	return process.Supervisor{
		Signals: r.signals, Lost: hold.Lost(), HoldErr: hold.Err,
		KillAfter: r.killAfter, KillTimeout: min(r.ttl/20, time.Second), MaxRun: r.maxRun, Grace: r.grace,
		OnGrace:      r.reportGrace,
		OnSurvivors:  func(reason process.StopReason, s process.Survivors) { r.reportSurvivors(hold, reason, s) },
		OnWaiting:    r.reportWaiting,
		OnLeftovers:  r.reportLeftovers,
		OnLostSignal: r.reportLostSignal,
	}
}

// reportSurvivors immediately warns that processes are still running without the lock, or after --max-run.
func (r *runner) reportSurvivors(hold holdState, reason process.StopReason, s process.Survivors) {
	if reason != process.HoldLost {
		r.warnf("%s: %s; %s; nothing will be released until all processes have exited", r.title(), r.timeUp(reason), s)
		return
	}
	r.warnf("%s: %s; %s; %s", r.title(), lossReason(hold.Err()), s, r.claim.Exposure(hold.Token()))
}

// timeUp describes which time limit has expired.
func (r *runner) timeUp(reason process.StopReason) string {
	if reason == process.GraceOver {
		return "the grace period expired"
	}
	return "ran longer than " + display.Duration(r.maxRun)
}

// reportGrace explains why coordctl is still running after SIGTERM.
func (r *runner) reportGrace() {
	r.warnf("%s: stopping: %s has %s to finish", r.title(), display.Quote(r.argv[0]), display.Duration(*r.grace))
}

// reportWaiting tells the user that coordctl is waiting for subprocesses to exit. It is called when a
// signal has terminated the command but not all of its subprocesses.
func (r *runner) reportWaiting(s process.Survivors) {
	r.warnf("%s: waiting: %s has exited, but %s", r.title(), display.Quote(r.argv[0]), s)
}

// reportLeftovers tells the user that processes keep running although the hold is about to end.
func (r *runner) reportLeftovers(s process.Survivors) {
	r.warnf("%s: %s has exited, but %s, no longer supervised; run the work in the foreground, or start a daemon with setsid",
		r.title(), display.Quote(r.argv[0]), s)
}

// reportLostSignal tells the user that the command did not get a signal.
func (r *runner) reportLostSignal(sig syscall.Signal, err error) {
	r.warnf("%s: cannot forward signal %q to %s: %s", r.title(), sig, display.Quote(r.argv[0]), err)
}
