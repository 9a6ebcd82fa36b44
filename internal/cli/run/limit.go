package run

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

const limitHelp = `Wait for a token from the rate limiter NAME, then run COMMAND. If COMMAND is omitted, exit
as soon as the token is acquired.

A limiter is a token bucket shared by all machines. It holds up to --burst tokens, starts
full, refills at --rate, and serves waiters in order. The first caller sets --rate and
--burst; later callers must pass the same values or omit both. The cluster removes a
limiter that has been full for a minute.

RATE is a number of tokens per period, such as 10/s, 100/m, 5000/hour, 1000/day or
300/15m. A rate of 0 never refills the bucket, and "unlimited" allows every request.

--set changes the rate, the burst or both, and also applies to callers that are already
waiting. From then on, the limiter persists until you delete it. It also ignores the
--rate and --burst that callers pass, so old and new versions of a script can run side by
side.

--adjust corrects an estimated --weight once the actual cost is known. It takes N more
tokens immediately, even if the balance becomes negative. A negative N returns tokens.

COMMAND runs without a shell and inherits coordctl's standard streams and environment.
Signals are forwarded to it. COMMAND holds no lock, so it keeps running during a cluster
outage. Tokens are not refunded if it fails. To limit concurrency, use coordctl sem.

Exit codes: that of COMMAND (0 if omitted), 128+n if signal n terminated it, or:

   75  not enough tokens (with -n or -w)
  124  COMMAND ran longer than --max-run
  125  coordctl failed, for example because the cluster is unavailable
  126  COMMAND cannot be run
  127  COMMAND was not found

With --set or --adjust: 0 success, 3 limiter not found, 5 rejected by the cluster.`

// storedBurst is a special burst value that makes a limiter handle use the settings stored in the cluster.
const storedBurst = -1

// limitFlags are the flags of limit.
type limitFlags struct {
	*Flags
	rate          tokenRate
	burst, weight int64
	set           bool
	adjust        int
}

func limitCommand(a *app.App) *cobra.Command {
	var f limitFlags
	cmd := &cobra.Command{
		Use: "limit [--rate RATE [--burst N]] [flags] NAME [-- COMMAND [ARG...]]\n" +
			"  coordctl limit --set [--rate RATE] [--burst N] NAME\n  coordctl limit [--rate RATE [--burst N]] --adjust N NAME",
		Short: "Run a command under a rate limit",
		Long:  limitHelp,
		Example: `  coordctl limit --rate 100/m --burst 10 api -- echo "calling"
  coordctl limit --rate 1/h -n alerts -- echo "paging"      # exit with 75 if rate limited
  coordctl limit --rate 5/s crawl                           # just wait, e.g. in a loop
  coordctl limit --rate 90000/m --burst 90000 --weight 2000 llm -- echo "asking"
  coordctl limit --rate 90000/m --burst 90000 --adjust -450 llm    # actual cost was 1550
  coordctl limit --set --rate 500/m api`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f.Flags = NewFlags(a, cmd)
	f.RegisterWait(cmd)
	f.RegisterNonblock(cmd)
	flags := cmd.Flags()
	flags.Var(&f.rate, "rate", "refill rate, such as 100/m; required unless the limiter already exists")
	flags.Int64Var(&f.burst, "burst", 1, "allow bursts of up to `N` tokens")
	flags.Int64Var(&f.weight, "weight", 1, "take `N` tokens")
	flags.BoolVar(&f.set, "set", false, "change --rate or --burst without taking a token")
	flags.IntVar(&f.adjust, "adjust", 0, "take `N` more tokens without waiting; a negative number returns tokens")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if flags.NArg() > 1 && !slices.Contains(a.Args, "--") {
			return missingDashes(cmd) // the flag probably belongs to the command
		}
		if slices.Contains(a.Args, "--set") || slices.Contains(a.Args, "--adjust") {
			return app.FlagError(cmd, err).WithCode(app.ExitUsage)
		}
		return app.FlagError(cmd, err)
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.set || flags.Changed("adjust") {
			delete(cmd.Annotations, app.RunsCommand)
			return changeLimiter(a, cmd, &f, args)
		}
		return limitRun(a, cmd, &f, args)
	}
	return cmd
}

// A tokenRequest holds a limiter's name and settings, and the number of tokens to take.
type tokenRequest struct {
	name          string
	rate          tokenRate
	burst, weight int64
}

// request builds a tokenRequest from the flags. The caller must fill in the name.
func (f *limitFlags) request(cmd *cobra.Command) (tokenRequest, error) {
	t := tokenRequest{weight: f.weight, rate: f.rate, burst: f.burst}
	switch hasRate := cmd.Flags().Changed("rate"); {
	case f.burst < 0:
		return t, app.UsageError(cmd, "--burst must not be negative")
	case !hasRate && !f.set && cmd.Flags().Changed("burst"):
		return t, app.UsageError(cmd, "--burst needs --rate; to change only the burst, add --set")
	case !hasRate:
		t.burst = storedBurst
	}
	return t, nil
}

func (t tokenRequest) limiter(c *client.Client) *client.Limiter {
	return c.Limiter(t.name, client.Limit(t.rate), int(t.burst))
}

// limitRun implements limit without --set and --adjust.
func limitRun(a *app.App, cmd *cobra.Command, f *limitFlags, args []string) error {
	t, err := f.request(cmd)
	switch {
	case err != nil:
		return err
	case t.weight < 1:
		return app.UsageError(cmd, "--weight must be at least 1")
	case t.weight > t.burst && t.burst != storedBurst && t.rate != unlimited:
		return app.UsageError(cmd, fmt.Sprintf("--weight %d is more than --burst %d, so there will never be enough tokens", t.weight, t.burst))
	case len(args) == 0 || args[0] == "":
		return app.UsageError(cmd, "NAME is missing")
	}
	var o *Options
	if len(args) == 1 && cmd.ArgsLenAtDash() < 0 {
		t.name = args[0]
		o, err = f.options(cmd, nil)
	} else {
		t.name, o, err = f.Parse(cmd, args)
	}
	if err != nil {
		return err
	}
	return runWithTokens(cmd.Context(), a, o, t)
}

// changeLimiter implements limit --set and limit --adjust.
func changeLimiter(a *app.App, cmd *cobra.Command, f *limitFlags, args []string) error {
	mode, flags := "--adjust", cmd.Flags()
	if f.set {
		mode = "--set"
	}
	for _, name := range []string{"adjust", "weight", "nonblock", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run", "grace"} {
		if flags.Changed(name) && "--"+name != mode {
			return app.UsageError(cmd, "--"+name+" cannot be combined with "+mode)
		}
	}
	want, err := f.request(cmd)
	switch {
	case err != nil:
		return err
	case cmd.ArgsLenAtDash() >= 0:
		return app.UsageError(cmd, mode+" runs no command: omit -- and everything after it")
	case len(args) != 1 || args[0] == "":
		return app.UsageError(cmd, "expected one NAME")
	case f.set && !flags.Changed("rate") && !flags.Changed("burst"):
		return app.UsageError(cmd, "--set needs --rate, --burst or both")
	}
	want.name = args[0]
	action := "limit " + mode + " " + display.Quote(want.name)
	return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.WithAnswerTimeout(ctx)
		defer cancel()
		err := f.change(ctx, flags, want.limiter(c))
		return want.explainRefusal(ctx, c, err, app.SessionError(action, err))
	})
}

func (f *limitFlags) change(ctx context.Context, flags *pflag.FlagSet, l *client.Limiter) error {
	if !f.set {
		return l.Adjust(ctx, f.adjust)
	}
	if flags.Changed("burst") {
		if err := l.SetBurstContext(ctx, int(f.burst)); err != nil || !flags.Changed("rate") {
			return err
		}
	}
	return l.SetLimitContext(ctx, client.Limit(f.rate))
}

// explainRefusal rewords fail in terms of the limit subcommand's flags. cause is the underlying client
// error.
func (t tokenRequest) explainRefusal(ctx context.Context, c *client.Client, cause, fail error) error {
	f, ok := errors.AsType[*app.Failure](fail)
	if !ok {
		return fail
	}
	if errors.Is(cause, client.ErrNotFound) {
		f.Reason, f.Hint = "there is no such limiter (limiters are removed after being full for a minute)", "pass --rate, such as --rate 100/m"
	}
	busy, mismatch := errors.Is(cause, client.ErrBusy), errors.Is(cause, client.ErrMismatch)
	if !busy && !mismatch && !errors.Is(cause, client.ErrInvalid) {
		return f
	}
	switch d, err := c.Describe(ctx, client.KindLimiter, t.name); {
	case err != nil: // keep the client's message
	case busy:
		f.Reason = "not acquired: " + tokensText(d, d.Waiting)
	case mismatch:
		stored := display.Rate(float64(d.Rate))
		if stored == t.rate.String() && tokenRate(d.Rate) != t.rate { // the rates differ, but would be printed identically
			stored = fmt.Sprintf("%v/s", float64(d.Rate))
		}
		f.Reason = fmt.Sprintf("the limiter already exists with --rate %s --burst %d", stored, d.Burst)
		f.Hint = fmt.Sprintf("pass the same values, omit both flags, or update the limiter with: coordctl limit --set --rate %s --burst %d %s", &t.rate, t.burst, shell.Operand(t.name))
	case t.weight > int64(d.Burst):
		f.Reason = fmt.Sprintf("--weight %d is more than the limiter's burst of %d", t.weight, d.Burst)
		f.Hint = fmt.Sprintf("take fewer tokens, or raise the burst with: coordctl limit --set --burst %d %s", t.weight, shell.Operand(t.name))
	}
	return f
}
