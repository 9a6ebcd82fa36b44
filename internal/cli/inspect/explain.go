package inspect

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

func explainCommand(a *app.App) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "explain [KIND] NAME [-w] [-o table|wide|json]",
		Short: "Explain why an object is held or a queue is stuck, and what to do",
		Long: `Explain the state of an object in plain language. For a lock, semaphore or election, the
output shows who holds it and why, whether the holder is alive, and who is waiting. It
also reports deadlocks and blocked holders, estimates the wait from recent holds, and
suggests what to do next.

For a channel, the output says whether it has no workers, busy workers, failing attempts or
dead letters. It shows the age of the oldest job and the latest failure, and gives the
commands that repair the queue.

Use the KIND "shards" for a shard set. The output lists each worker's shards and any
shards that have no owner.

If you omit KIND, all kinds are searched for NAME. To explain a session, pass its id as
NAME. With -o wide, the tables from coordctl describe are printed as well.

With -w, the explanation is printed again whenever the holders change, until you
interrupt the command. -w requires KIND. On a terminal, the screen also refreshes every
five seconds. With -w -o json, each explanation is printed on a single line.

Exit codes: 0 success, 2 NAME matches objects of several kinds, 3 the object does not
exist and has no recent history.`,
		Example: `  coordctl explain deploy
  coordctl explain channel jobs
  coordctl explain election cron -w
  coordctl explain shards mail -w
  coordctl explain 000000000000002a`,
		Annotations:           map[string]string{app.SupportsWide: ""},
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			e := &explainer{App: a, resources: app.ObjectResources(), name: args[len(args)-1], action: "explain " + strings.Join(display.QuoteAll(args), " ")}
			if e.name == "" {
				return app.UsageError(cmd, "NAME is empty")
			}
			session := len(args) == 1
			if e.shards = len(args) == 2 && args[0] == "shards"; len(args) == 2 && !e.shards {
				t, err := app.ParseResource(args[0])
				switch {
				case err != nil:
					return app.ArgError(cmd, err)
				case t.IsObject():
					e.resources = []app.Resource{t}
				case t.Name == "session":
					e.resources, session = nil, true
				default:
					return app.UsageError(cmd, t.Plural+" cannot be explained; see coordctl status")
				}
			}
			if watch && (len(args) < 2 || len(e.resources) == 0) {
				return app.UsageError(cmd, "-w requires an object's KIND and NAME")
			}
			return e.run(cmd.Context(), session, watch)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep running and print a new explanation after each change")
	return cmd
}

// An explainer implements the explain command.
type explainer struct {
	*app.App
	resources []app.Resource // the kinds to search for the name
	shards    bool           // name refers to a shard set rather than an object
	name      string
	action    string
	nodes     *app.Nodes
}

func (e *explainer) run(ctx context.Context, session, watch bool) (err error) {
	if e.nodes, err = e.App.OpenNodes(); err != nil {
		return err
	}
	defer e.nodes.Close()
	if watch {
		return e.Interruptible(ctx, func(ctx context.Context) error {
			if e.shards {
				return e.watchShards(ctx)
			}
			return (&displayWatcher{App: e.App, fetch: e.display}).run(ctx, e.nodes, e.resources[0], e.name, e.action)
		})
	}
	x, err := e.find(ctx, session)
	if err != nil {
		return err
	}
	if e.Output == app.FormatJSON {
		return e.PrintResult(x, nil)
	}
	return e.PrintText(e.text(x))
}

// display returns the current output for "explain -w". It works even if the object does not exist yet.
func (e *explainer) display(ctx context.Context, revision uint64) (rendering, error) {
	x, err := e.find(ctx, false)
	if isNotFound(err) {
		x, err = e.explainFree(e.resources[0], nil), nil
	}
	if err != nil {
		return rendering{}, err
	}
	return rendering{revision: max(revision, x.desc.GetRevision()), json: x, text: e.text(x)}, nil
}

// text returns the explanation in human-readable form.
func (e *explainer) text(x *explanation) string {
	s := strings.Join(x.Sentences, "\n") + "\n" + membersTable(x.set)
	if e.Output != app.FormatWide || x.desc == nil {
		return s
	}
	var b bytes.Buffer
	(&describer{App: e.App}).writeObject(&b, x.desc, nil) // the sentences already describe a queue
	return s + "\n" + b.String()
}

// find looks up e.name and explains what it finds. If session is true, the name may also be a session ID.
func (e *explainer) find(ctx context.Context, session bool) (*explanation, error) {
	if e.shards {
		return e.findShards(ctx)
	}
	var found []*coordv1.ExplainObjectResponse
	for _, t := range e.resources {
		r, err := e.fetch(ctx, t)
		switch {
		case isNotFound(err), maySkip(t, e.resources, err):
		case err != nil:
			return nil, err
		default:
			found = append(found, r)
		}
	}
	switch len(found) {
	case 0:
		return e.explainAbsent(ctx, session)
	case 1:
		d := found[0].GetDescription()
		if len(e.resources) > 1 {
			if x, err := e.asShards(ctx, d); x != nil || err != nil {
				return x, err
			}
		}
		waits, graph := e.fetchGraphs(ctx, d)
		return e.explain(found[0], waits, graph), nil
	}
	var kinds []string
	for _, r := range found {
		kinds = append(kinds, display.Kind(r.GetDescription().GetKind()))
	}
	return nil, &app.Failure{
		Action: e.action, Reason: "several objects have that name: a " + strings.Join(kinds, " and a "),
		Hint: "run coordctl explain " + kinds[0] + " " + shell.Operand(e.name), Code: app.ExitUsage,
	}
}

func (e *explainer) fetch(ctx context.Context, t app.Resource) (r *coordv1.ExplainObjectResponse, err error) {
	err = e.nodes.Call(ctx, e.action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		r, err = coordv1.NewInspectServiceClient(conn).ExplainObject(ctx,
			&coordv1.ExplainObjectRequest{Kind: t.Kind, Name: e.name})
		return err
	})
	return r, err
}

// fetchGraphs returns an object's wait graph and contention graph. A graph is nil if it is not needed
// or could not be fetched (for example, because the user lacks permission). The wait graph is not
// needed for a shard, because workers wait for any available shard rather than a particular one.
func (e *explainer) fetchGraphs(ctx context.Context, d *coordv1.Description) (waits *coordv1.GetWaitGraphResponse, graph *coordv1.GetContentionResponse) {
	if _, _, shards := display.ShardOfObject(d, nil); shards == 0 && d.GetWaiting() > 0 && grantedInTurn(d.GetKind()) {
		waits, _ = fetchWaitGraph(ctx, e.nodes, e.action, &coordv1.GetWaitGraphRequest{Kind: d.GetKind(), Name: d.GetName(), Limit: maxGraphEdges})
	}
	if d.GetWaiting() > 0 || len(d.GetHolders()) > 0 {
		graph = fetchContention(ctx, e.nodes, e.action, d.GetKind(), d.GetName()).GetContentionResponse
	}
	return waits, graph
}

// explainAbsent handles a name that matches no current object. It explains the session with that ID or, if
// the name is not a session ID, the object's last hold.
func (e *explainer) explainAbsent(ctx context.Context, session bool) (*explanation, error) {
	id, err := display.ParseSessionID(e.name)
	switch {
	case session && err == nil:
		return e.explainSessionID(ctx, id)
	case len(e.resources) == 0:
		return nil, &app.Failure{Action: e.action, Reason: err.Error(), Hint: "see coordctl session ls", Code: app.ExitUsage}
	}
	var last *coordv1.PastHold
	var kind app.Resource
	for _, r := range e.resources {
		past, err := fetchHistory(ctx, e.nodes, e.action, r, e.name, 1)
		if err != nil && !maySkip(r, e.resources, err) {
			return nil, err
		}
		if len(past) > 0 && past[0].GetRevision() > last.GetRevision() {
			last, kind = past[0], r
		}
	}
	if last == nil {
		return nil, notFoundFailure(ctx, e.nodes, e.action, e.name, e.resources)
	}
	return e.explainFree(kind, []*coordv1.PastHold{last}), nil
}

// explainFree explains an object that has no holders or waiters. The past argument contains its last hold, if known.
func (e *explainer) explainFree(r app.Resource, past []*coordv1.PastHold) *explanation {
	d := &coordv1.Description{Kind: r.Kind, Name: e.name}
	x := &explanation{Object: new(newDescriptionJSON(d, nil, past))}
	if r.Kind == coordv1.Kind_KIND_CHAN {
		x.addf("There is no channel %s. An open channel is removed when it has neither elements nor waiting clients.", display.QuoteFull(e.name))
		return x
	}
	if grantedInTurn(r.Kind) {
		x.addf("Nobody holds %s %s, and nobody is waiting for it.", r.Name, display.QuoteFull(e.name))
	} else {
		x.addf("There is no %s %s, and nobody is waiting for it.", r.Name, display.QuoteFull(e.name))
	}
	for _, p := range past {
		end, reason := display.Ending(r.Kind, p.GetEndReason())
		if reason != "" {
			reason = " (" + reason + ")"
		}
		x.addf("The last holder was %s, for %s: %s at %s%s.", display.Client(p.GetSessionId(), p.GetWho(), p.GetNote()),
			display.Duration(p.GetHeld().AsDuration()), end, clockTime(p.GetEnded().AsTime()), reason)
	}
	if !e.addSet(x, d, past) {
		x.addf("It is available now.")
	}
	return x
}

func (e *explainer) explainSessionID(ctx context.Context, id uint64) (*explanation, error) {
	list, own, err := fetchSessions(ctx, e.App, e.action, "")
	if err != nil {
		return nil, err
	}
	for _, s := range list.GetSessions() {
		if s.GetSessionId() == id {
			return e.explainSession(s), nil
		}
	}
	if own {
		return nil, &app.Failure{Action: e.action, Reason: "your principal has no such session, and viewing other sessions requires read permission on session/*", Hint: app.AskAdminHint, Code: app.ExitRefused}
	}
	return nil, &app.Failure{
		Action: e.action, Reason: "there is no such session: either it has ended and its holds were released, or the id belongs to a Redis key",
		Hint: "see coordctl session ls, or coordctl get locks -o wide for Redis keys", Code: app.ExitNotFound,
	}
}

// explainSession explains a session.
func (e *explainer) explainSession(s *coordv1.Session) *explanation {
	x := &explanation{Session: new(newSessionJSON(s)), Command: e.revokeCommand(s.GetSessionId())}
	id, ttl, left := display.SessionID(s.GetSessionId()), s.GetTtl().AsDuration(), s.GetRemaining().AsDuration()
	x.addf("Session %s belongs to %s.", id, display.Client(s.GetSessionId(), s.GetWho(), ""))
	x.addf("It has %s and %s.", display.Plural(int(s.GetHolds()), "hold"), display.Plural(int(s.GetWaits()), "wait"))
	switch {
	case s.GetRevoked():
		x.addf("It was revoked and cannot renew its lease. The session and all its holds expire in %s.", display.Duration(left))
		x.Command = withNow(x.Command)
		x.addf("Wait %s, or end it immediately: %s", display.Duration(left), x.Command)
		return x
	case display.SessionMayBeDead(s):
		x.addf("It may be dead: it missed a renewal, and its %s lease expires in %s.", display.Duration(ttl), display.Duration(left))
	default:
		x.addf("It is alive: its %s lease expires in %s unless renewed.", display.Duration(ttl), display.Duration(left))
	}
	x.addf("To revoke the session and all its holds: %s", x.Command)
	return x
}

// revokeCommand returns the command line that revokes a session, including this invocation's connection
// flags.
func (e *explainer) revokeCommand(session uint64) string {
	return e.CommandPrefix() + "session revoke " + display.SessionID(session)
}

// withNow adds --now to the result of revokeCommand.
func withNow(command string) string { return strings.Replace(command, " revoke ", " revoke --now ", 1) }

// An explanation is the result of explain.
type explanation struct {
	Object    *descriptionJSON  `json:"object,omitempty"`
	Session   *sessionJSON      `json:"session,omitempty"`
	Shards    *app.ShardSetJSON `json:"shards,omitempty"`
	PartOf    string            `json:"part_of_shards,omitempty"` // the name of the set
	HoldTimes *holdTimesJSON    `json:"hold_times,omitempty"`
	Waits     []string          `json:"expected_waits,omitempty"` // for each waiter, in order
	Next      string            `json:"expected_wait_of_next,omitempty"`
	Deadlock  []deadlockWait    `json:"deadlock,omitempty"`
	Sentences []string          `json:"sentences"`
	Command   string            `json:"command,omitempty"` // revokes the hold or its session

	desc *coordv1.Description // nil if nobody holds the object or waits for it
	set  *display.ShardSet
}

type holdTimesJSON struct {
	Count   int64  `json:"count"`
	Median  string `json:"median"`
	P90     string `json:"p90"`
	Longest string `json:"longest"`
}

func newHoldTimesJSON(t *coordv1.HoldTimes) *holdTimesJSON {
	if t == nil {
		return nil
	}
	return &holdTimesJSON{t.GetCount(), formatMillis(t.GetMedian().AsDuration()), formatMillis(t.GetP90().AsDuration()), formatMillis(t.GetLongest().AsDuration())}
}

// addf adds a sentence.
func (x *explanation) addf(format string, args ...any) {
	x.Sentences = append(x.Sentences, fmt.Sprintf(format, args...))
}
