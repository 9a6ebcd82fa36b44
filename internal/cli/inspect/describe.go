package inspect

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// maxHistory is how many past holds describe shows.
const maxHistory = 10

func describeCommand(a *app.App) *cobra.Command {
	var watch, stale bool
	cmd := &cobra.Command{
		Use:   "describe KIND NAME [-w] [--stale] [-o table|wide|json]",
		Short: "Show an object's holders, waiters and recent history",
		Long: `Show an object's holders, its waiters in queue order, and how its recent holds ended. Up
to 100 holders and 100 waiters are listed. Empty columns are omitted. Also shown are:

  semaphore   slots and groups
  limiter     rate and tokens
  channel     elements, senders, receivers, retry policy, the age of the oldest job, the
              latest failure, why jobs are not getting done, and the failure reasons of up
              to ten dead letters
  waitgroup   the count
  once        the client running it, or its expiry time
  map         the number of entries

With --stale, show one node's local state and log index. This works without a leader, but
the output might be out of date and includes neither the history nor a channel's diagnosis.

With -w, show the object again whenever its holders change, until interrupted. On a
terminal, it also refreshes every five seconds. Add -o json to get one line per update.

Exit codes: 0 success, 3 object not found.`,
		Example: `  coordctl describe lock deploy
  coordctl describe semaphore build -w
  coordctl describe channel jobs
  coordctl describe election cron --stale -o json`,
		Annotations:           map[string]string{app.SupportsWide: ""},
		DisableFlagsInUseLine: true,
		Args:                  app.KindAndNameArgs("lock"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := app.ParseObjectKind(args[0])
			switch {
			case err != nil:
				return app.ArgError(cmd, err)
			case args[1] == "":
				return app.UsageError(cmd, "NAME is empty")
			case watch && stale:
				return app.UsageError(cmd, "-w and --stale cannot be combined")
			}
			d := &describer{App: a, resource: r, name: args[1], stale: stale, action: "describe " + r.Name + " " + display.Quote(args[1])}
			return d.run(cmd.Context(), watch)
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&watch, "watch", "w", false, "watch the object and show it again after each change")
	flags.BoolVar(&stale, "stale", false, "show one node's local state, which may be out of date")
	return cmd
}

// A describer implements the describe command.
type describer struct {
	*app.App
	resource app.Resource
	name     string
	stale    bool
	action   string
	nodes    *app.Nodes
}

func (d *describer) run(ctx context.Context, watch bool) (err error) {
	if d.nodes, err = d.App.OpenNodes(); err != nil {
		return err
	}
	defer d.nodes.Close()
	if watch {
		return d.Interruptible(ctx, d.watch)
	}
	desc, queue, err := d.fetch(ctx)
	switch {
	case isNotFound(err):
		return notFoundFailure(ctx, d.nodes, d.action, d.name, []app.Resource{d.resource})
	case err != nil:
		return err
	}
	past, err := d.fetchPast(ctx)
	if err != nil {
		return err
	}
	return d.print(desc, queue, past)
}

// fetch returns the object's current state. For a channel, it also returns the status of its queue, if available.
func (d *describer) fetch(ctx context.Context) (desc *coordv1.Description, queue *coordv1.QueueStatus, err error) {
	err = d.nodes.Call(ctx, d.action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if d.resource.Kind == coordv1.Kind_KIND_CHAN && !d.stale {
			r, err := coordv1.NewInspectServiceClient(conn).ExplainObject(ctx, &coordv1.ExplainObjectRequest{Kind: d.resource.Kind, Name: d.name})
			desc, queue = r.GetDescription(), r.GetQueue()
			return err
		}
		r, err := coordv1.NewInspectServiceClient(conn).DescribeObject(ctx,
			&coordv1.DescribeObjectRequest{Kind: d.resource.Kind, Name: d.name, Stale: d.stale})
		desc = r.GetDescription()
		return err
	})
	return desc, queue, err
}

// fetchPast fetches the object's recent holds. Only the leader knows them, so it returns none with --stale.
func (d *describer) fetchPast(ctx context.Context) ([]*coordv1.PastHold, error) {
	if d.stale {
		return nil, nil
	}
	return fetchHistory(ctx, d.nodes, d.action, d.resource, d.name, maxHistory)
}

func fetchHistory(ctx context.Context, n *app.Nodes, action string, r app.Resource, name string, limit int32) (past []*coordv1.PastHold, err error) {
	err = n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		response, err := coordv1.NewInspectServiceClient(conn).GetHistory(ctx,
			&coordv1.GetHistoryRequest{Kind: r.Kind, Name: name, Limit: limit})
		past = response.GetHolds()
		return err
	})
	return past, err
}

func (d *describer) watch(ctx context.Context) error {
	return (&displayWatcher{App: d.App, fetch: d.display}).run(ctx, d.nodes, d.resource, d.name, d.action)
}

// display returns the object's current state for "describe -w". If the object does not exist, display
// returns an empty description with the given revision.
func (d *describer) display(ctx context.Context, revision uint64) (rendering, error) {
	desc, queue, err := d.fetch(ctx)
	if isNotFound(err) {
		desc, err = &coordv1.Description{Kind: d.resource.Kind, Name: d.name, Revision: revision}, nil
	}
	if err != nil {
		return rendering{}, err
	}
	past, err := d.fetchPast(ctx)
	return rendering{revision: desc.GetRevision(), json: newDescriptionJSON(desc, queue, past), text: d.tables(desc, queue, past)}, err
}

// print prints the object in the format selected by -o.
func (d *describer) print(desc *coordv1.Description, queue *coordv1.QueueStatus, past []*coordv1.PastHold) error {
	if d.Output == app.FormatJSON {
		return d.PrintResult(newDescriptionJSON(desc, queue, past), nil)
	}
	return d.PrintText(d.tables(desc, queue, past))
}

func (d *describer) tables(desc *coordv1.Description, queue *coordv1.QueueStatus, past []*coordv1.PastHold) string {
	var b bytes.Buffer
	d.writeObject(&b, desc, queue)
	if !d.stale {
		d.writeHistory(&b, past)
	}
	return b.String()
}

// writeObject writes an object's state, followed by tables of its holders and waiters. queue may be nil.
func (d *describer) writeObject(b *bytes.Buffer, desc *coordv1.Description, queue *coordv1.QueueStatus) {
	fmt.Fprintf(b, "%s %s: %s\n", display.Kind(desc.GetKind()), display.QuoteFull(desc.GetName()), display.State(desc))
	if d.stale {
		fmt.Fprintf(b, "local state of one node, as of log index %d\n", desc.GetIndex())
	}
	d.writeChannel(b, desc, queue)
	semaphore := desc.GetKind() == coordv1.Kind_KIND_SEMAPHORE
	if len(desc.GetHolders()) > 0 {
		t := newPagedTable(b)
		t.row("HOLDER", "HELD", "TOKEN", "MODE", "PERMITS", "SLOTS", "GROUP", "RENEWED", "LEASE LEFT", "LOCK-DELAY", "VALUE", "NOTE", "SESSION", "TRACE")
		for _, p := range desc.GetHolders() {
			t.row(d.holderRow(p, semaphore)...)
		}
		d.writeTable(b, t)
	}
	if len(desc.GetWaiters()) > 0 {
		t := newPagedTable(b)
		t.row("PLACE", "WAITER", "WAITS TO", "WAITED", "PRIORITY", "MODE", "PERMITS", "TOKENS", "GROUP", "LEASE LEFT", "VALUE", "NOTE", "SESSION", "TRACE")
		for i, p := range desc.GetWaiters() {
			t.row(d.waiterRow(i, p, desc.GetKind())...)
		}
		d.writeTable(b, t)
	}
	if more := desc.GetWaiting() - int64(len(desc.GetWaiters())); more > 0 {
		fmt.Fprintf(b, "and %d more\n", more)
	}
}

// writeTable writes a blank line and then the table, omitting empty columns.
func (d *describer) writeTable(b *bytes.Buffer, t *pagedTable) {
	b.WriteByte('\n')
	t.dropEmpty()
	_ = t.flush() // a buffer returns no error
}

func (d *describer) holderRow(p *coordv1.Party, semaphore bool) []string {
	renewed, left, delay := renewedCell(p), leaseCell(p, display.LeaseLeft(p)), "-"
	if p.GetDelayed() != nil {
		left, delay = "gone", display.Duration(p.GetDelayed().AsDuration())+" left"
	}
	mode := modeName(p.GetShared())
	switch {
	case p.GetRevoked():
		mode = "revoked"
	case p.GetDelegated():
		mode = "delegated"
	case p.GetPolling():
		mode = "reserved"
	}
	return []string{
		partyCell(d.App, p), display.Duration(p.GetFor().AsDuration()), cmp.Or(formatNonZero(p.GetToken()), "-"), mode,
		countCell(p.GetCount(), semaphore), d.ShortenText(slotsText(p.GetSlots())), d.ShortenText(p.GetGroup()), renewed, left, delay,
		d.ShortenText(p.GetValue()), d.ShortenText(p.GetNote()), display.SessionID(p.GetSessionId()), display.QuoteOrDash(p.GetTraceId()),
	}
}

func (d *describer) waiterRow(i int, p *coordv1.Party, kind coordv1.Kind) []string {
	priority := "-"
	if display.IsBackingOff(p) {
		priority = "backing off"
	} else if n := p.GetPriority(); n != 0 {
		priority = strconv.Itoa(int(n))
	}
	return []string{
		strconv.Itoa(i + 1), partyCell(d.App, p), display.Side(p.GetSide()), display.Duration(p.GetFor().AsDuration()), priority, modeName(p.GetShared()),
		countCell(p.GetCount(), kind == coordv1.Kind_KIND_SEMAPHORE), countCell(p.GetCount(), kind == coordv1.Kind_KIND_LIMITER),
		d.ShortenText(p.GetGroup()), leaseCell(p, display.LeaseLeft(p)),
		d.ShortenText(p.GetValue()), d.ShortenText(p.GetNote()), display.SessionID(p.GetSessionId()), display.QuoteOrDash(p.GetTraceId()),
	}
}

func modeName(shared bool) string {
	if shared {
		return "shared"
	}
	return "-"
}

// slotsText returns slots as a list such as "0-3,7".
func slotsText(slots []*coordv1.SlotRange) string {
	all := make([]string, len(slots))
	for i, r := range slots {
		all[i] = strconv.FormatInt(r.GetFirst(), 10)
		if r.GetCount() > 1 {
			all[i] += "-" + strconv.FormatInt(r.GetFirst()+r.GetCount()-1, 10)
		}
	}
	return strings.Join(all, ",")
}

// countCell formats n for a column that applies only to some kinds, or returns "-" if it does not apply.
func countCell(n int64, applies bool) string {
	if !applies {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}

// writeHistory writes a table of the recent holds.
func (d *describer) writeHistory(b *bytes.Buffer, past []*coordv1.PastHold) {
	if len(past) == 0 && !app.HasHolds(d.resource.Kind) {
		return
	}
	if len(past) == 0 {
		b.WriteString("\nno hold history is available\n")
		return
	}
	t := newPagedTable(b)
	t.row("ENDED", "HOLDER", "HELD", "TOKEN", "MODE", "PERMITS", "END", "VALUE", "NOTE")
	for _, p := range past {
		end, reason := display.Ending(d.resource.Kind, p.GetEndReason())
		if reason != "" {
			end += ": " + reason
		}
		t.row(clockTime(p.GetEnded().AsTime()), clientCell(d.App, p.GetSessionId(), p.GetWho(), p.GetNote()),
			display.Duration(p.GetHeld().AsDuration()), cmp.Or(formatNonZero(p.GetToken()), "-"), modeName(p.GetShared()),
			countCell(p.GetCount(), d.resource.Kind == coordv1.Kind_KIND_SEMAPHORE), end, d.ShortenText(p.GetValue()), d.ShortenText(p.GetNote()))
	}
	d.writeTable(b, t)
}

// partyCell formats a holder or waiter for a table cell. The principal is never truncated.
func partyCell(a *app.App, p *coordv1.Party) string {
	return a.ShortenText(display.Process(p.GetSessionId(), p.GetWho(), p.GetNote(), p.GetRedis())) + display.As(p.GetWho())
}

// clientCell is like partyCell, but for past holds and changes.
func clientCell(a *app.App, session uint64, who *coordv1.Who, note string) string {
	return partyCell(a, &coordv1.Party{SessionId: session, Who: who, Note: note, Redis: display.LooksLikeRedis(who)})
}
