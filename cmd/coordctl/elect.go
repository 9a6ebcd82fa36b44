package main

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
	"coordd.dev/internal/humanize"
)

func (a *app) electCommand() *cobra.Command {
	var f runFlags
	want := claim{kind: kindElection}
	var observe bool
	cmd := &cobra.Command{
		Use:   "elect [flags] NAME -- COMMAND [ARG...]\n  coordctl elect --observe NAME",
		Short: "Run a command while leading an election, or watch who leads",
		Long: `Wait until you are elected the leader of the election NAME, and run a command while you
lead.

Others see the value of the leader, for example its address. COORD_FENCING_TOKEN is the
term of the leader, which is higher than all earlier ones.

With --observe, print who leads now and after each change, until you interrupt it. A
line has "leader" or "vacant", the term, the value and the client; with -o json it is an
object. If changes may have been missed, or the cluster cannot be reached for more than
a second, standard error says so.

` + runHelp,
		Example: `  coordctl elect primary -- sh -c 'echo "leading in term $COORD_FENCING_TOKEN"'
  coordctl elect --value 10.0.0.7:80 --priority 1 primary -- sleep 1
  coordctl elect --observe primary
  coordctl elect --observe -o json primary`,
		Annotations: map[string]string{runsCommand: ""},
	}
	a.registerAcquireFlags(cmd, &f)
	flags := cmd.Flags()
	flags.StringVar(&want.value, "value", "", "what others see of this leader, at most 4 KiB (default: host and pid)")
	flags.IntVar(&want.priority, "priority", 0, "a candidate with a higher priority is elected first")
	flags.BoolVar(&observe, "observe", false, "run no command, and print who leads until interrupted")
	onFlagError := cmd.FlagErrorFunc()
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if slices.Contains(a.args, "--observe") {
			return observeUsageError(cmd, err.Error())
		}
		return onFlagError(cmd, err)
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if observe {
			return a.observeCommand(cmd, args)
		}
		if !flags.Changed("value") {
			want.value = processName()
		}
		o, err := a.parseRunOptions(cmd, &f, args, want)
		if err != nil {
			return err
		}
		return a.runWithHold(cmd.Context(), o)
	}
	return cmd
}

// processName returns the default value of a leader.
func processName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s pid %d", host, os.Getpid())
}

// observeCommand checks the command line of elect --observe, and runs it.
func (a *app) observeCommand(cmd *cobra.Command, args []string) error {
	for _, name := range []string{"value", "priority", "wait", "conflict-exit-code", "ttl", "kill-after", "max-run"} {
		if cmd.Flags().Changed(name) {
			return observeUsageError(cmd, "--"+name+" cannot be combined with --observe, which runs no command")
		}
	}
	switch {
	case len(args) == 0 || args[0] == "":
		return observeUsageError(cmd, "NAME is missing")
	case cmd.ArgsLenAtDash() >= 0:
		return observeUsageError(cmd, "--observe runs no command: leave out -- and what follows")
	case len(args) > 1:
		return observeUsageError(cmd, "more than one NAME: "+strings.Join(humanize.QuoteAll(args), " "))
	}
	limit := dialTimeout
	if cmd.Flags().Changed("timeout") {
		limit = time.Duration(a.timeout)
	}
	return a.observe(cmd.Context(), args[0], limit)
}

// observeUsageError is usageError for elect --observe, which runs no command.
func observeUsageError(cmd *cobra.Command, reason string) *failure {
	return withUsageCode(usageError(cmd, reason))
}

// An observer carries out elect --observe.
type observer struct {
	*app
	name    string
	targets []string
}

// observe prints who leads until a signal comes or nobody reads stdout any more. limit is for the first
// answer of the cluster.
func (a *app) observe(ctx context.Context, name string, limit time.Duration) error {
	targets, err := a.targets()
	if err != nil {
		return &failure{action: err.Error(), hint: "write host:port[,host:port...]", code: exitUsage}
	}
	o := &observer{app: a, name: name, targets: targets}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := cancelOnInterrupt(cancel)
	defer stop()
	stopReaderWatch := onReaderGone(a.stdout, func() { cancel(writeError(syscall.EPIPE)) })
	defer stopReaderWatch()
	c, err := o.connect(ctx, limit)
	if err == nil {
		err = errors.Join(o.print(ctx, c), c.Close())
	}
	if e, ok := errors.AsType[*signalError](context.Cause(ctx)); ok {
		return exitCode(exitSignal + int(e.sig))
	}
	if gone, ok := errors.AsType[exitCode](context.Cause(ctx)); ok {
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
				cancel(&signalError{s})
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

func (o *observer) title() string { return "elect " + humanize.Quote(o.name) }

func (o *observer) warnf(format string, args ...any) {
	fmt.Fprintf(o.stderr, "coordctl: "+o.title()+": "+format+"\n", args...)
}

// connect opens a session.
func (o *observer) connect(ctx context.Context, limit time.Duration) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	stopNotice := runAfter(quietPeriod, func() {
		fmt.Fprintf(o.stderr, "coordctl: no answer from %s yet; trying for %s\n", strings.Join(o.targets, ","), humanize.Duration(limit))
	})
	defer stopNotice()
	c, err := client.Dial(ctx, strings.Join(o.targets, ","),
		o.dialOptions("coordctl elect --observe", client.WithLogger(slog.New(reachabilityLog{o})))...)
	if err != nil {
		return nil, dialError(o.title(), o.targets, err, limit, exitUnavailable)
	}
	return c, nil
}

// print writes a line for each state of the election.
func (o *observer) print(ctx context.Context, c *client.Client) error {
	for l, err := range c.Election(o.name).Observe(ctx) {
		if err != nil {
			reason := strings.TrimPrefix(err.Error(), "observe election "+o.name+": ")
			return &failure{action: o.title(), reason: reason, code: exitRefused}
		}
		if l.Missed > 0 {
			o.warnf("%s may have been missed before this", humanize.Plural(int(l.Missed), "change"))
		}
		if err := o.printText(o.leaderText(l) + "\n"); err != nil {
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
	if o.output == formatJSON {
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
