package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/humanize"
)

// A runner carries out a command of coordctl that runs another one: it acquires what the command line asks
// for, runs the command, and releases it.
type runner struct {
	*app
	*runOptions
	targets   []string
	subject   string         // what messages are about, if not the name of the claim
	ancestors lineage        // what the coordctl processes hold inside which this one runs
	signals   chan os.Signal // for the command; before it runs, a signal ends the wait

	policyStored bool // the channel has got the policy of runOptions
}

const (
	dialTimeout    = 10 * time.Second // for the first answer of the cluster
	releaseTimeout = 5 * time.Second  // for its confirmation of the release, in which a new leader may be elected
	quietPeriod    = time.Second      // before coordctl tells the user what it waits for
	statusTimeout  = time.Second      // for the answer who holds it; -w may last longer by this
)

// runWithHold runs the command of o while it holds o.claim.
func (a *app) runWithHold(ctx context.Context, o *runOptions) error {
	return a.withRunner(ctx, o, (*runner).acquireAndRun)
}

// withRunner checks the arguments first, then the command, and then calls run, which asks the cluster.
func (a *app) withRunner(ctx context.Context, o *runOptions, run func(*runner, context.Context, *exec.Cmd) error) error {
	targets, err := a.targets()
	if err != nil {
		return &failure{action: err.Error(), hint: "write host:port[,host:port...]", code: exitCoordctl}
	}
	ancestors, err := parseLineage(a.getenv(envLineage))
	if err != nil {
		return &failure{action: envLineage, reason: err.Error(), hint: "unset it", code: exitCoordctl}
	}
	r := &runner{app: a, runOptions: o, targets: targets, ancestors: ancestors, signals: make(chan os.Signal, 16)}
	if len(ancestors) >= core.MaxLineage {
		return r.failure(fmt.Sprintf("%d runs of coordctl are nested already", len(ancestors)), "", exitCoordctl)
	}
	ctx, err = client.ContextWithLineage(ctx, ancestors.ids()...)
	if err != nil {
		return &failure{action: envLineage, reason: err.Error(), hint: "unset it", code: exitCoordctl}
	}
	if reason := ancestors.conflict(o.claim); reason != "" {
		return r.failure("would wait for itself: "+reason, "", exitCoordctl)
	}
	cmd, fail := a.lookUpCommand(o.argv)
	if fail != nil {
		return fail
	}
	r.catchSignals()
	defer signal.Stop(r.signals)
	adoptOrphans()
	return run(r, ctx, cmd)
}

// acquireAndRun acquires r.claim, runs the command, and releases the claim.
func (r *runner) acquireAndRun(ctx context.Context, cmd *exec.Cmd) error {
	if r.claim.kind == kindChannel {
		return r.runForElements(ctx, cmd)
	}
	c, hold, err := r.acquire(ctx, nil)
	if c != nil {
		defer r.release(ctx, c, hold)
	}
	if err != nil {
		return err
	}
	_, err = r.runCommand(c, hold, cmd)
	return err
}

// catchSignals subscribes to the signals that are passed on to the command. A signal that coordctl was
// started to ignore, as under nohup, stays ignored for both.
func (r *runner) catchSignals() {
	for _, sig := range append([]os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
	}, endingSignals()...) {
		if !signal.Ignored(sig) {
			signal.Notify(r.signals, sig)
		}
	}
}

// runCommand runs the command until it ends. It returns no child if the command was not started.
func (r *runner) runCommand(c *client.Client, hold heldObject, cmd *exec.Cmd) (*child, error) {
	if hold.Err() != nil { // the process was paused after the grant
		return nil, r.lostError(hold, "was not started")
	}
	held := r.claim
	if ids := client.LineageFrom(hold.Context()); len(ids) > 0 {
		held.id = ids[0]
	}
	cmd.Env = childEnv(r.environ, held, hold.Token(), c.Session().ID, r.ancestors)
	cmd.Env = append(cmd.Env, r.env...)
	if d, ok := hold.(elementHold); ok {
		d.passTo(cmd)
	}
	cmd.Env = append(cmd.Env, slotEnv(hold)...)
	child, err := startChild(cmd, r.reaper)
	if err != nil {
		return nil, startFailure(r.argv[0], err)
	}
	// SIGWINCH is passed on, but must not end a wait. Only the command line knows what it means
	// to the command: it stops Apache's httpd.
	resizes := make(chan os.Signal, 1)
	signal.Notify(resizes, syscall.SIGWINCH)
	defer signal.Stop(resizes)
	g := r.supervisor(hold)
	g.resizes = resizes
	reason, err := g.supervise(child)
	switch reason {
	case holdLost:
		return child, r.lostError(hold, child.outcome())
	case maxRunOver:
		return child, r.failure("ran longer than "+humanize.Duration(r.maxRun)+": "+humanize.Quote(r.argv[0])+" "+child.outcome(), "", exitTimeout)
	case notStopped:
	}
	if status := exitStatus(err); status != 0 {
		return child, exitCode(status)
	}
	return child, nil
}

// Environment variables of the command, and those with which it reaches the cluster.
const (
	envToken     = "COORD_FENCING_TOKEN"
	envName      = "COORD_LOCK_NAME"
	envKind      = "COORD_LOCK_KIND"
	envSession   = "COORD_SESSION_ID"
	envLineage   = "COORD_LINEAGE"
	envElement   = "COORD_ELEMENT"
	envAttempt   = "COORD_ATTEMPT"
	envSlot      = "COORD_SLOT"
	envEndpoints = endpoint.EnvEndpoints
	envTokenFile = endpoint.EnvTokenFile

	envDeadChannel  = "COORD_DEAD_CHANNEL"
	envDeadAttempts = "COORD_DEAD_ATTEMPTS"
	envDeadReason   = "COORD_DEAD_REASON"
)

// childEnv returns the environment of the command. It leaves out the variables of an outer coordctl, so
// that the command does not take an outer fencing token for that of the inner lock.
func childEnv(environ []string, held claim, token client.Token, session client.SessionID, ancestors lineage) []string {
	env := make([]string, 0, len(environ)+7)
	for _, kv := range environ {
		switch key, _, _ := strings.Cut(kv, "="); key {
		case envToken, envName, envKind, envSession, envLineage, envElement, envAttempt,
			envSlot, envDeadChannel, envDeadAttempts, envDeadReason:
		default:
			env = append(env, kv)
		}
	}
	if token != 0 {
		env = append(env, envToken+"="+token.String())
	}
	if held.kind != kindWaitGroup { // it holds nothing that others could wait for
		ancestors = ancestors.with(held)
	}
	return append(env,
		envName+"="+held.name,
		envKind+"="+held.kind,
		envSession+"="+string(session),
		envLineage+"="+ancestors.String())
}

// release gives up the hold and closes the session. If the cluster does not confirm that in time, the
// lease frees the hold.
func (r *runner) release(ctx context.Context, c *client.Client, hold heldObject) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	var err error
	known := hold == nil || errors.Is(hold.Err(), client.ErrLost) // the user knows about the loss already
	if hold != nil {
		err = hold.Unlock(ctx)
		known = known || errors.Is(err, client.ErrLost) // it was lost during the release
	}
	closed := make(chan error, 1)
	go func() { closed <- c.Close() }() // ends when the session is closed, or with the process
	select {
	case cerr := <-closed:
		err = errors.Join(err, cerr)
	case <-ctx.Done():
		err = errors.Join(err, ctx.Err())
	}
	if err != nil && !known {
		r.warnf("%s: the cluster has not confirmed the release; %s in %s at the latest",
			r.title(), r.claim.wordFor("it is free", "another candidate can lead"), humanize.Duration(max(r.ttl, r.claim.minHold)))
	}
}

// title returns what the user asked for, such as "lock deploy".
func (r *runner) title() string {
	return r.verb + " " + cmp.Or(r.subject, humanize.Quote(r.claim.name))
}

// warnf writes a line to stderr.
func (r *runner) warnf(format string, args ...any) {
	fmt.Fprintf(r.stderr, "coordctl: "+format+"\n", args...)
}

func (r *runner) failure(reason, hint string, code int) *failure {
	return &failure{action: r.title(), reason: reason, hint: hint, code: code}
}

// lostError returns the failure of a run whose hold was lost. outcome tells what happened to the
// command.
func (r *runner) lostError(hold heldObject, outcome string) *failure {
	return r.failure(lossReason(hold)+"; "+humanize.Quote(r.argv[0])+" "+outcome, "", exitLost)
}

// lossReason returns why a hold was lost.
func lossReason(hold heldObject) string {
	lost, ok := errors.AsType[*client.LostError](hold.Err())
	switch {
	case !ok:
		return "lost: the lease could not be renewed in time"
	case lost.Detail != "":
		return "lost: " + lost.Reason.String() + " (" + lost.Detail + ")"
	}
	return "lost: " + lost.Reason.String()
}

// supervisor returns the supervisor of a command that runs under hold.
func (r *runner) supervisor(hold heldObject) supervisor {
	return supervisor{
		signals: r.signals, lost: hold.Lost(), holdErr: hold.Err,
		killAfter: r.killAfter, killTimeout: min(r.ttl/20, time.Second), maxRun: r.maxRun,
		onSurvivors:  func(reason stopReason, s remainingProcesses) { r.reportSurvivors(hold, reason, s) },
		onLostSignal: r.reportLostSignal,
	}
}

// reportSurvivors tells the user at once that processes run on without the lock, or after --max-run.
func (r *runner) reportSurvivors(hold heldObject, reason stopReason, s remainingProcesses) {
	if reason != holdLost {
		r.warnf("%s: ran longer than %s; %s; coordctl releases nothing until it ends", r.title(), humanize.Duration(r.maxRun), s)
		return
	}
	r.warnf("%s: %s; %s; %s", r.title(), lossReason(hold), s, r.claim.exposure(hold.Token()))
}

// reportLostSignal tells the user that the command did not get a signal.
func (r *runner) reportLostSignal(sig syscall.Signal, err error) {
	r.warnf("%s: cannot pass the signal %q on to %s: %s", r.title(), sig, humanize.Quote(r.argv[0]), err)
}

// exposure returns what may happen while the command runs on after c was lost.
func (c claim) exposure(token client.Token) string {
	var rival string
	switch c.kind {
	case kindWaitGroup:
		return "the wait group is cut short, and does not count this command any more"
	case kindSemaphore:
		rival = "other clients may get its permits"
	case kindElection:
		rival = "another client may lead"
	case kindChannel:
		rival = "another client may get the element"
	case kindOnce:
		rival = "another client may run its command"
	default:
		rival = "another client may get the lock"
	}
	if token == 0 {
		return rival + " at any moment, and nothing protects the data that this command writes"
	}
	return rival + " at any moment, and only the fencing token protects the data that this command writes"
}
