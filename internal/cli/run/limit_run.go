package run

import (
	"context"
	"slices"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/input"
)

// runWithTokens takes the tokens and then runs the command, if there is one. The command holds nothing, so
// it keeps the variables of an outer coordctl and does not depend on the session.
func runWithTokens(ctx context.Context, a *app.App, o *Options, t tokenRequest) error {
	targets, err := a.Targets()
	if err != nil {
		return app.AsFailure(err).WithCode(app.ExitCoordctl)
	}
	var cmd *process.Command
	if len(o.argv) > 0 {
		var fail *app.Failure
		if cmd, fail = process.LookUp(o.argv); fail != nil {
			return fail
		}
	}
	r := &runner{App: a, Options: o, targets: targets}
	r.claim = r.tokenClaim(t)
	a.Log() // makes standard error non-blocking, even for the final error message
	defer r.catchSignals(ctx)()
	if cmd != nil {
		r.launcher = process.NewLauncher(a)
		defer r.launcher.Close()
	}
	c, _, err := r.acquire(ctx, nil)
	// Close the session in the background. If a slow cluster delayed the command's start, several commands
	// could start together and exceed the rate.
	if c != nil {
		var closing sync.WaitGroup
		closing.Go(func() { r.release(ctx, c, nil) })
		defer closing.Wait()
	}
	if err != nil || cmd == nil {
		return err
	}
	return r.runWithoutHold(cmd)
}

// tokenClaim returns a Claim that takes tokens from a limiter. Tokens are not held, so its Acquire returns a nil Hold.
func (r *runner) tokenClaim(t tokenRequest) Claim {
	return Claim{
		Kind: client.KindLimiter, Name: t.name, share: share{count: t.weight},
		Acquire: func(ctx context.Context, c *client.Client) (Hold, error) { return nil, r.takeTokens(ctx, c, t) },
		words: wording{
			question: "its contents",
			obstacle: func([]client.Holder) string { return "not enough tokens" },
			status:   func(d *client.Description, ahead int) string { return tokensText(d, ahead) + tokenWaitText(d, ahead) },
		},
	}
}

// takeTokens takes the tokens, and waits for them unless -n is set.
func (r *runner) takeTokens(ctx context.Context, c *client.Client, t tokenRequest) error {
	limiter, n := t.limiter(c), int(t.weight)
	var err error
	if r.nonblock {
		err = limiter.AllowContext(ctx, n)
	} else { // unlike WaitN, Select waits to learn whether a cancelled call was granted its tokens
		tokens := limiter.OnWait(n)
		if _, err = client.Select(ctx, tokens); err == nil {
			err = tokens.Err
		}
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.answerLimit(app.StatusTimeout))
	defer cancel()
	return t.explainRefusal(ctx, c, err, r.refusal(err, ""))
}

// runWithoutHold runs a command that holds nothing. There is no hold to lose, so coordctl stops the command only
// because of --max-run or --grace.
func (r *runner) runWithoutHold(cmd *process.Command) error {
	cmd.Env = slices.Concat(r.Environ, r.clusterEnv(""))
	child, fail := r.launcher.Start(cmd)
	if fail != nil {
		return fail
	}
	s := process.Supervisor{
		Signals: r.signals, HoldErr: func() error { return nil },
		KillAfter: r.killAfter, KillTimeout: time.Second, MaxRun: r.maxRun, Grace: r.grace,
		OnGrace:      r.reportGrace,
		OnSurvivors:  func(why process.StopReason, s process.Survivors) { r.warnf("%s: %s; %s", r.title(), r.timeUp(why), s) },
		OnWaiting:    r.reportWaiting,
		OnLostSignal: r.reportLostSignal,
	}
	return r.awaitCommand(s, nil, child)
}

// tokensText describes a limiter's state, and how many waiters are ahead of the caller.
func tokensText(d *client.Description, ahead int) string {
	s := display.Bucket(float64(d.Rate), int64(d.Burst), d.Tokens)
	if ahead > 0 {
		s += ", " + display.Plural(ahead, "waiter") + " ahead"
	}
	return s
}

// tokenWaitText describes the remaining wait for the waiter at index place in the queue. It returns "" if
// that is unknown.
func tokenWaitText(d *client.Description, place int) string {
	if d.Rate <= 0 || place >= len(d.Waiters) || d.Waiting > len(d.Waiters) {
		return ""
	}
	missing := -d.Tokens
	for _, behind := range d.Waiters[place+1:] {
		missing -= float64(behind.Count)
	}
	const year = 365 * input.Day
	seconds := missing / float64(d.Rate)
	if seconds > year.Seconds() {
		return ", more than a year to go"
	}
	return ", " + display.Approximately(time.Duration(seconds*float64(time.Second))) + " to go"
}
