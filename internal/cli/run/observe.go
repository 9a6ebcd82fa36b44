package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// observeCommand checks the command line of --observe, and runs it.
func observeCommand(a *app.App, cmd *cobra.Command, args []string, follow followFunc) error {
	if err := refuseRunFlags(cmd, "--observe"); err != nil {
		return err
	}
	switch {
	case len(args) == 0 || args[0] == "":
		return plainUsageError(cmd, "NAME is missing")
	case cmd.ArgsLenAtDash() >= 0:
		return plainUsageError(cmd, "--observe runs no command: omit -- and everything after it")
	case len(args) > 1:
		return plainUsageError(cmd, "more than one NAME: "+strings.Join(display.QuoteAll(args), " "))
	}
	o := &observer{App: a, verb: cmd.Name(), name: args[0]}
	return o.run(cmd.Context(), follow)
}

// refuseRunFlags returns a failure if the user set a flag that applies only when running a command. mode is
// the flag that selects a mode without a command, such as --observe.
func refuseRunFlags(cmd *cobra.Command, mode string) error {
	for _, name := range []string{"value", "priority", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run", "grace"} {
		if cmd.Flags().Changed(name) {
			return plainUsageError(cmd, "--"+name+" cannot be combined with "+mode+", which runs no command")
		}
	}
	return nil
}

// plainFlagErrors makes cmd report flag errors with plainUsageError if the command line contains one of the
// flags in modes.
func plainFlagErrors(a *app.App, cmd *cobra.Command, modes ...string) {
	onFlagError := cmd.FlagErrorFunc()
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		for _, arg := range a.Args {
			if flag, _, _ := strings.Cut(arg, "="); slices.Contains(modes, flag) {
				return plainUsageError(cmd, err.Error())
			}
		}
		return onFlagError(cmd, err)
	})
}

// plainUsageError is like app.UsageError, but always uses the ordinary exit code for usage errors. It is for
// modes such as --observe, which run no command whose exit code could be mistaken for it.
func plainUsageError(cmd *cobra.Command, reason string) *app.Failure {
	return app.UsageError(cmd, reason).WithCode(app.ExitUsage)
}

// An observer implements --observe.
type observer struct {
	*app.App
	verb    string // the subcommand: "elect" or "shards"
	name    string
	targets []string
}

// A followFunc prints each new state of an object until ctx is done.
type followFunc func(o *observer, ctx context.Context) error

// run calls follow, and cancels it when a signal arrives or the reader of stdout goes away.
func (o *observer) run(ctx context.Context, follow followFunc) error {
	targets, err := o.Targets()
	if err != nil {
		return err
	}
	o.targets = targets
	o.Log() // catches SIGPIPE, so that coordctl still closes its session if stdout is closed
	return o.Interruptible(ctx, func(ctx context.Context) error {
		return o.UntilReaderGone(ctx, func(ctx context.Context) error { return follow(o, ctx) })
	}, syscall.SIGQUIT)
}

func (o *observer) title() string { return o.verb + " " + display.Quote(o.name) }

func (o *observer) warnf(format string, args ...any) {
	fmt.Fprintf(o.Log(), "coordctl: "+o.title()+": "+format+"\n", args...)
}

func (o *observer) reportConnection(connected bool) {
	if connected {
		o.warnf("the cluster is reachable again")
	} else {
		o.warnf("the cluster is unreachable")
	}
}

// connect opens a session.
func (o *observer) connect(ctx context.Context) (*client.Client, error) {
	limit := o.ConnectTimeout()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer reportSlowDial(o.App, o.targets, limit)()
	c, err := o.Dial(ctx, o.targets, "coordctl "+o.verb+" --observe", client.WithLogger(slog.New(reachabilityLog{o})))
	if err != nil {
		return nil, app.DialError(o.title(), o.targets, err, limit, app.ExitUnavailable)
	}
	return c, nil
}

// printLeaders writes a line for each state of the election.
func (o *observer) printLeaders(ctx context.Context) (err error) {
	c, err := o.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for l, err := range c.Election(o.name).Observe(ctx) {
		if err != nil {
			reason, hint := app.Explain(err)
			return &app.Failure{Action: o.title(), Reason: reason, Hint: hint, Code: app.ExitRefused}
		}
		if l.Missed > 0 {
			o.warnf("some changes may have been missed before this update")
		}
		if err := o.PrintText(o.leaderText(l) + "\n"); err != nil {
			return err
		}
	}
	return nil
}

type leaderJSON struct {
	State    string            `json:"state"` // leader or vacant
	Term     string            `json:"term"`
	Value    string            `json:"value"`
	Session  string            `json:"session,omitempty"`
	Name     string            `json:"name,omitempty"`
	Note     string            `json:"note,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	Missed   uint64            `json:"missed"`
}

// leaderText returns the line for a state. If nobody leads, the line names the last leader.
func (o *observer) leaderText(l client.Leader) string {
	v := leaderJSON{
		State: "leader", Term: l.Term.String(), Value: l.Value,
		Session: string(l.Who.Session), Name: l.Who.Name, Note: l.Who.Note, Metadata: l.Who.Metadata,
		Missed: l.Missed,
	}
	if l.Vacant {
		v.State = "vacant"
	}
	if o.Output == app.FormatJSON {
		b, err := json.Marshal(v)
		if err != nil { // marshalling strings and a number cannot fail
			panic(err)
		}
		return string(b)
	}
	if l.Term == 0 {
		return v.State
	}
	return v.State + " " + v.Term + " " + display.Quote(v.Value) + " " + display.Sanitize(l.Who.String())
}

// A reachabilityLog handles the client's log records. It prints only retries and changes in connectivity.
type reachabilityLog struct{ observer *observer }

func (reachabilityLog) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (r reachabilityLog) Handle(_ context.Context, rec slog.Record) error {
	app.PrintClientRetry(r.observer.Log(), rec)
	for attr := range rec.Attrs {
		if connected, ok := attr.Value.Any().(bool); ok && attr.Key == "connected" {
			r.observer.reportConnection(connected)
		}
	}
	return nil
}

func (r reachabilityLog) WithAttrs([]slog.Attr) slog.Handler { return r }

func (r reachabilityLog) WithGroup(string) slog.Handler { return r }
