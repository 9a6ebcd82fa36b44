package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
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
		return plainUsageError(cmd, "--observe runs no command: leave out -- and what follows")
	case len(args) > 1:
		return plainUsageError(cmd, "more than one NAME: "+strings.Join(humanize.QuoteAll(args), " "))
	}
	o := &observer{App: a, verb: cmd.Name(), name: args[0]}
	return o.run(cmd.Context(), follow)
}

// refuseRunFlags returns a failure if a flag is set that needs a command. mode is the flag that runs none.
func refuseRunFlags(cmd *cobra.Command, mode string) error {
	for _, name := range []string{"value", "priority", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run", "grace"} {
		if cmd.Flags().Changed(name) {
			return plainUsageError(cmd, "--"+name+" cannot be combined with "+mode+", which runs no command")
		}
	}
	return nil
}

// plainFlagErrors makes a wrong flag a plainUsageError if the command line has one of the flags in modes.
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

// plainUsageError is app.UsageError for a mode such as --observe, which runs no command.
func plainUsageError(cmd *cobra.Command, reason string) *app.Failure {
	return app.WithUsageCode(app.UsageError(cmd, reason))
}

// An observer carries out --observe.
type observer struct {
	*app.App
	verb    string // elect or shards
	name    string
	targets []string
}

// A followFunc prints the states of an object until ctx ends.
type followFunc func(o *observer, ctx context.Context) error

// run lets follow print until a signal comes or nobody reads stdout any more.
func (o *observer) run(ctx context.Context, follow followFunc) error {
	targets, err := o.Targets()
	if err != nil {
		return &app.Failure{Action: err.Error(), Hint: "write host:port[,host:port...]", Code: app.ExitUsage}
	}
	o.targets = targets
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := cancelOnInterrupt(cancel)
	defer stop()
	stopReaderWatch := app.OnReaderGone(o.Stdout, func() { cancel(app.WriteError(syscall.EPIPE)) })
	defer stopReaderWatch()
	err = follow(o, ctx)
	if e, ok := errors.AsType[*app.SignalError](context.Cause(ctx)); ok {
		return app.ExitCode(app.ExitSignal + int(e.Sig))
	}
	if gone, ok := errors.AsType[app.ExitCode](context.Cause(ctx)); ok {
		return gone
	}
	return err
}

// cancelOnInterrupt cancels a context at the first signal. It catches SIGPIPE, so that a write to a
// pipe without a reader returns an error.
func cancelOnInterrupt(cancel context.CancelCauseFunc) (stop func()) {
	signals, pipes := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case sig := <-signals:
			if s, ok := sig.(syscall.Signal); ok {
				cancel(&app.SignalError{Sig: s})
			}
		case <-done:
		}
	}()
	return func() {
		signal.Stop(signals)
		signal.Stop(pipes)
		close(done)
		<-stopped
	}
}

func (o *observer) title() string { return o.verb + " " + humanize.Quote(o.name) }

func (o *observer) warnf(format string, args ...any) {
	fmt.Fprintf(o.Log(), "coordctl: "+o.title()+": "+format+"\n", args...)
}

// connect opens a session.
func (o *observer) connect(ctx context.Context) (*client.Client, error) {
	limit := dialTimeout
	if o.TimeoutSet {
		limit = time.Duration(o.Timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	stopNotice := app.RunAfter(app.QuietPeriod, func() {
		fmt.Fprintf(o.Log(), "coordctl: no answer from %s yet; trying for %s\n", strings.Join(o.targets, ","), humanize.Duration(limit))
	})
	defer stopNotice()
	c, err := client.Dial(ctx, strings.Join(o.targets, ","),
		o.DialOptions("coordctl "+o.verb+" --observe", client.WithLogger(slog.New(reachabilityLog{o})))...)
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
			reason := strings.TrimPrefix(err.Error(), "observe election "+o.name+": ")
			return &app.Failure{Action: o.title(), Reason: reason, Code: app.ExitRefused}
		}
		if l.Missed > 0 {
			o.warnf("%s may have been missed before this", humanize.Plural(int(l.Missed), "change"))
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
		if err != nil { // strings and a number always marshal
			panic(err)
		}
		return string(b)
	}
	if l.Term == 0 {
		return v.State
	}
	return v.State + " " + v.Term + " " + humanize.Quote(v.Value) + " " + humanize.Sanitize(l.Who.String())
}

// A reachabilityLog takes the log of the client, and prints only whether the observer can reach the
// cluster.
type reachabilityLog struct{ observer *observer }

func (reachabilityLog) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (r reachabilityLog) Handle(_ context.Context, rec slog.Record) error {
	if state, ok := strings.CutPrefix(rec.Message, "observer "); ok {
		r.observer.warnf("%s", state)
	}
	return nil
}

func (r reachabilityLog) WithAttrs([]slog.Attr) slog.Handler { return r }

func (r reachabilityLog) WithGroup(string) slog.Handler { return r }
