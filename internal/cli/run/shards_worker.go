package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/sleep"
)

// restartPause is the delay before a command is restarted after a loss, if the client still owns its shard.
const restartPause = 100 * time.Millisecond

// A shardWorker runs the command for each shard that [client.Shards.Run] gives it. Each run has a copy of the runner,
// with its own keeper and its own subscription to signals. The worker itself only decides when to leave the set.
type shardWorker struct {
	*runner
	count       int
	client      *client.Client
	leave       context.CancelFunc // cancels client.Shards.Run, which leaves the set
	starting    chan struct{}      // a semaphore that lets only one command start at a time
	scanning    sync.Mutex         // shared by the launchers; see process.NewConfinedLauncher
	graceNotice sync.Once

	mu      sync.Mutex
	holds   map[*shardHold]bool // the holds of the commands that are starting or running
	leaving bool
	decided bool  // the result field is final
	result  error // the error with which coordctl exits
}

// forShards joins the set as a worker, and runs until a signal arrives or a command exits on its own.
func forShards(ctx context.Context, a *app.App, o *Options, name string, count int, value string) error {
	o.confined = true
	claim := Claim{Kind: client.KindSemaphore, Name: name}
	return withRunner(ctx, a, o, claim, func(r *runner, ctx context.Context, cmd *process.Command) error {
		w := &shardWorker{runner: r, count: count, starting: make(chan struct{}, 1), holds: make(map[*shardHold]bool)}
		r.onLost = w.noteLoss
		ctx, w.leave = context.WithCancel(ctx)
		var signals sync.WaitGroup
		signals.Go(func() { w.leaveOnSignal(ctx) })
		err := w.work(ctx, value, cmd)
		w.leave()
		signals.Wait()
		if w.leaving {
			return w.result
		}
		return err
	})
}

// work runs the commands for the worker's shards, and returns when all of them have exited. The caller
// ignores the error if the worker chose to leave the set.
func (w *shardWorker) work(ctx context.Context, value string, cmd *process.Command) (err error) {
	if w.client, err = w.connect(ctx); err != nil {
		return err
	}
	defer w.release(ctx, w.client, nil)
	if err := w.checkAncestors(ctx, w.client); err != nil {
		return err
	}
	stopNotice := app.RunAfter(app.QuietPeriod, func() { w.reportIdle(ctx) })
	defer stopNotice()
	err = w.client.Shards(w.claim.Name, w.count).Run(ctx, value, func(ctx context.Context, shard int, term client.Token) error {
		// Restart the command for as long as the worker owns the shard. A restart is needed if the keeper receives
		// its new deadline too late, because it then kills the job even though the shard is not lost.
		for ctx.Err() == nil {
			w.runShard(ctx, shard, term, *cmd)
			sleep.For(ctx, restartPause)
		}
		return nil
	})
	if err == nil {
		return nil
	}
	return w.joinError(err)
}

// joinError converts an error from [client.Shards.Run] into a failure.
func (w *shardWorker) joinError(err error) error {
	if m, ok := errors.AsType[*client.MismatchError](err); ok {
		return w.failure(fmt.Sprintf("--count is %d, but the set has %s", w.count, display.Plural(int(m.Limit), "shard")),
			fmt.Sprintf("pass --count %d, or stop all workers and run: %sdelete semaphore %s", m.Limit, w.CommandPrefix(), shell.Operand(w.claim.Name)), app.ExitCoordctl)
	}
	return w.refusal(err, "")
}

// reportIdle tells the user why no command has started.
func (w *shardWorker) reportIdle(ctx context.Context) {
	if w.idle() && ctx.Err() == nil {
		w.warnf("waiting for %s: this worker owns no shard yet; to see the owners, run: coordctl explain %s", display.Quote(w.claim.Name), shell.Operand(w.claim.Name))
	}
}

func (w *shardWorker) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.holds) == 0
}

// leaveOnSignal leaves the set on the first termination signal. It ignores HUP while commands are running, because
// each command decides how to handle HUP.
func (w *shardWorker) leaveOnSignal(ctx context.Context) {
	for e := w.awaitSignal(ctx); e != nil; e = w.awaitSignal(ctx) {
		if e.Sig == syscall.SIGHUP && !w.idle() {
			continue
		}
		// Let the supervisors receive the signal first. Otherwise leaving would send TERM to their commands.
		process.FlushSignals()
		w.mu.Lock()
		if !w.leaving {
			// If a command is running, its result will replace this exit code.
			w.leaving, w.result = true, app.ExitCode(app.ExitSignal+int(e.Sig))
		}
		w.mu.Unlock()
		w.leave()
	}
}

// finish leaves the set, and records result as coordctl's result unless an earlier result was final. It
// reports whether this call is the one that made the worker leave.
func (w *shardWorker) finish(result error, final bool) (first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.decided {
		w.result, w.decided = result, final
	}
	first, w.leaving = !w.leaving, true
	w.leave()
	return first
}

// runShard runs the command for a shard once. ctx is the context that [client.Shards.Run] passed for that shard.
func (w *shardWorker) runShard(ctx context.Context, shard int, term client.Token, cmd process.Command) {
	hold, forget := w.newHold(ctx, shard, term)
	defer forget()
	r := *w.runner
	r.claim = Claim{Kind: client.KindElection, Name: hold.name, Exposure: exposedTo("another worker may get the shard")}
	r.launcher = process.NewConfinedLauncher(r.App, &w.scanning, func() time.Time { return hold.deadline().Add(r.killAfter) })
	defer r.launcher.Close()
	r.signals = make(chan os.Signal, cap(w.signals))
	defer signal.Stop(r.signals)

	child, err := w.startInTurn(ctx, &r, hold, &cmd)
	if child == nil && err == nil {
		return
	}
	if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitCoordctl {
		f.Hint = "each shard needs 2 open files and about 10 threads: raise the limits, or start more workers"
	}
	if child != nil {
		err = r.awaitCommand(w.shardSupervisor(ctx, &r, hold, child), hold, child)
	}
	w.mu.Lock()
	leaving, reported := w.leaving, hold.reported
	w.mu.Unlock()
	f, failed := errors.AsType[*app.Failure](err)
	switch lost := failed && f.Code == app.ExitLost; {
	case leaving && !isMoving(ctx), !lost && ctx.Err() == nil:
		w.finish(err, err != nil)
	case !lost, reported, child == nil:
	case hold.Err() == nil:
		r.warnf("%s: %s was killed because coordctl stalled; if this happens again, raise --ttl", r.title(), display.Quote(r.argv[0]))
	case isRevoked(hold.Err()):
		r.warnf("%s; the worker is still running and may reacquire the shard; to prevent that, stop coordctl", err)
	}
}

func isMoving(ctx context.Context) bool { return errors.Is(context.Cause(ctx), client.ErrShardMoved) }

func isRevoked(err error) bool {
	lost, ok := errors.AsType[*client.LostError](err)
	return ok && lost.Reason == client.ReasonRevoked
}

// startInTurn starts a shard's command. Commands are started one at a time, so the call might have to wait. If ctx
// is cancelled during that wait, startInTurn starts nothing and returns nil, nil.
func (w *shardWorker) startInTurn(ctx context.Context, r *runner, hold *shardHold, cmd *process.Command) (*process.Child, error) {
	select {
	case w.starting <- struct{}{}:
		defer func() { <-w.starting }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return nil, nil
	}
	process.CatchSignals(r.signals) // if a signal arrived earlier, the cancellation of ctx stops the command
	return r.startCommand(w.client, hold, cmd)
}

// shardSupervisor returns the supervisor for the command of one shard, whose runner is r.
func (w *shardWorker) shardSupervisor(ctx context.Context, r *runner, hold *shardHold, child *process.Child) process.Supervisor {
	s := r.supervisor(hold)
	s.Stop = hold.stop
	s.OnGrace = func() {
		if !isMoving(ctx) {
			w.graceNotice.Do(w.reportGrace)
		}
	}
	s.OnSlowStop = func() {
		r.warnf("%s: waiting: %s is still running after SIGTERM, so the shard cannot be handed over; use --grace to limit the wait", r.title(), display.Quote(r.argv[0]))
	}
	s.OnEnded = func() {
		exit := app.ExitCode(child.ExitStatus())
		if ctx.Err() == nil && w.finish(exit, true) {
			r.warnf("%s: %s; stopping the other commands and leaving the set", r.title(), r.failureReason(child, exit))
		}
	}
	return s
}

// noteLoss handles the loss of one shard, or the loss of the worker's permit, which affects all its shards. The
// context from [client.Shards.Run] is not enough to report a loss, because it is already cancelled if the command
// is stopping.
func (w *shardWorker) noteLoss(lost *client.LostError) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := lost.Kind == client.KindSemaphore
	for h := range w.holds {
		if all || h.name == lost.Name && h.Token() == lost.Token {
			h.reported = h.reported || all
			h.lose(lost)
		}
	}
	if all && !w.leaving {
		hint := ""
		if isRevoked(lost) {
			hint = "; to prevent that, stop coordctl"
		}
		w.warnf("%s: %s; stopping all commands and rejoining%s", w.title(), lossReason(lost), hint)
	}
}
