package main

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

// runWithTokens takes the tokens of o.claim, and then runs the command, if there is one. The command holds
// nothing. So it keeps the variables of an outer coordctl, and does not depend on the session.
func (a *app) runWithTokens(ctx context.Context, o *runOptions) error {
	targets, err := a.targets()
	if err != nil {
		return &failure{action: err.Error(), hint: "write host:port[,host:port...]", code: exitCoordctl}
	}
	var cmd *exec.Cmd
	if len(o.argv) > 0 {
		var fail *failure
		if cmd, fail = a.lookUpCommand(o.argv); fail != nil {
			return fail
		}
	}
	r := &runner{app: a, runOptions: o, targets: targets, signals: make(chan os.Signal, 16)}
	r.catchSignals()
	defer signal.Stop(r.signals)
	c, _, err := r.acquire(ctx, nil)
	if c != nil { // a slow cluster must not delay the start, or several commands could start together
		var closing sync.WaitGroup
		closing.Go(func() { r.release(ctx, c, nil) })
		defer closing.Wait()
	}
	if err != nil || cmd == nil {
		return err
	}
	return r.runWithoutHold(cmd)
}

// takeTokens takes the tokens of r.claim, and waits for them unless -n is set.
func (r *runner) takeTokens(ctx context.Context, c *client.Client) error {
	limiter, n := r.claim.limiter(c), int(r.claim.count)
	var err error
	if r.nonblock {
		err = limiter.AllowContext(ctx, n)
	} else { // unlike WaitN, Select waits to learn whether a cancelled call has got its tokens
		tokens := limiter.OnWait(n)
		if _, err = client.Select(ctx, tokens); err == nil {
			err = tokens.Err
		}
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.answerLimit(statusTimeout))
	defer cancel()
	return r.claim.explainRefusal(ctx, c, err, r.refusal(err, ""))
}

// runWithoutHold runs a command that only --max-run stops.
func (r *runner) runWithoutHold(cmd *exec.Cmd) error {
	adoptOrphans()
	cmd.Env = r.environ
	child, err := startChild(cmd, r.reaper)
	if err != nil {
		return startFailure(r.argv[0], err)
	}
	signal.Notify(r.signals, syscall.SIGWINCH)
	tooLong := "ran longer than " + humanize.Duration(r.maxRun)
	reason, err := supervisor{
		signals: r.signals, holdErr: func() error { return nil },
		killAfter: r.killAfter, killTimeout: time.Second, maxRun: r.maxRun,
		onSurvivors:  func(_ stopReason, s remainingProcesses) { r.warnf("%s: %s; %s", r.title(), tooLong, s) },
		onLostSignal: r.reportLostSignal,
	}.supervise(child)
	if reason == maxRunOver {
		return r.failure(tooLong+": "+humanize.Quote(r.argv[0])+" "+child.outcome(), "", exitTimeout)
	}
	if status := exitStatus(err); status != 0 {
		return exitCode(status)
	}
	return nil
}

// tokensText returns the state of a limiter for a caller that has waiters ahead of it.
func tokensText(d *client.Description, ahead int) string {
	s := humanize.Bucket(float64(d.Rate), int64(d.Burst), d.Tokens)
	if ahead > 0 {
		s += ", " + humanize.Plural(ahead, "waiter") + " ahead"
	}
	return s
}

// tokenWaitText returns how long the waiter at a place of the queue has yet to wait, or "" if that is unknown.
func tokenWaitText(d *client.Description, place int) string {
	if d.Rate <= 0 || place >= len(d.Waiters) || d.Waiting > len(d.Waiters) {
		return ""
	}
	missing := -d.Tokens
	for _, behind := range d.Waiters[place+1:] {
		missing -= float64(behind.Count)
	}
	const year = 365 * day
	seconds := missing / float64(d.Rate)
	if seconds > year.Seconds() {
		return ", more than a year to go"
	}
	return ", " + approximately(time.Duration(seconds*float64(time.Second))) + " to go"
}
