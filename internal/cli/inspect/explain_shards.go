package inspect

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// findShards implements "explain shards NAME". It assumes that the named semaphore is a shard set, without checking.
func (e *explainer) findShards(ctx context.Context) (*explanation, error) {
	r, err := e.fetch(ctx, app.Resource{Kind: coordv1.Kind_KIND_SEMAPHORE})
	if err != nil && !isNotFound(err) && !isRefused(err) {
		return nil, err
	}
	parts := display.ShardParts{Name: e.name, Semaphore: r.GetDescription(), SemaphoreHidden: isRefused(err)}
	if err := e.listShards(ctx, &parts); err != nil {
		return nil, err
	}
	switch x := explainShards(parts); {
	case x != nil:
		return x, nil
	case parts.SemaphoreHidden:
		return nil, err
	}
	return nil, &app.Failure{Action: e.action, Reason: "there is no such shard set", Hint: "shard sets are stored as semaphores; to list them, run: coordctl get semaphores", Code: app.ExitNotFound}
}

// asShards explains an object as a shard set. It returns nil if the object is not one.
func (e *explainer) asShards(ctx context.Context, d *coordv1.Description) (*explanation, error) {
	parts := display.ShardParts{Name: e.name, Semaphore: d}
	if d.GetKind() != coordv1.Kind_KIND_SEMAPHORE || !parts.InUse() && !e.nodeKnowsSet(ctx) {
		return nil, nil
	}
	if err := e.listShards(ctx, &parts); err != nil {
		return nil, err
	}
	return explainShards(parts), nil
}

// nodeKnowsSet reports whether a node remembers that the semaphore is a shard set, even though it
// currently has no workers.
func (e *explainer) nodeKnowsSet(ctx context.Context) (known bool) {
	_ = e.nodes.Call(ctx, e.action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewOverviewServiceClient(conn).GetObject(ctx,
			&coordv1.GetObjectRequest{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: e.name, WaiterLimit: 1, HistoryLimit: 1, GroupShards: true})
		known = r.GetShards() != nil
		return err
	})
	return known
}

// listShards fetches the shard set's elections and stores them in parts.
func (e *explainer) listShards(ctx context.Context, parts *display.ShardParts) (err error) {
	parts.Elections, err = e.nodes.ListShards(ctx, e.action, e.name)
	if parts.ElectionsHidden = isRefused(err); parts.ElectionsHidden {
		return nil
	}
	return err
}

func isRefused(err error) bool {
	f, ok := errors.AsType[*app.Failure](err)
	return ok && f.Code == app.ExitRefused
}

// explainShards explains a shard set. It returns nil if parts cannot form one.
func explainShards(parts display.ShardParts) *explanation {
	s := display.NewShardSet(parts)
	if s == nil {
		return nil
	}
	x := &explanation{Shards: app.NewShardSetJSON(s), set: s, desc: parts.Semaphore}
	if x.desc != nil {
		x.Object = new(newDescriptionJSON(x.desc, nil, nil))
	}
	x.addf("The set %s has %s.", display.QuoteFull(s.Name), s.Summary())
	for _, f := range s.Findings() {
		x.addf("%s", f.Text)
	}
	return x
}

// membersTable returns a blank line followed by a table of the set's members. It returns "" if s is nil or has no
// members.
func membersTable(s *display.ShardSet) string {
	if s == nil || len(s.Members) == 0 {
		return ""
	}
	var b strings.Builder
	t := pagedTable{w: &b, rows: s.Table()}
	t.dropEmpty()
	_ = t.flush() // a Builder does not fail
	return "\n" + b.String()
}

// addSet adds a sentence that refers the user to the shard set, if the object is the set's semaphore or
// one of its elections. It reports whether the object belongs to a set.
func (e *explainer) addSet(x *explanation, d *coordv1.Description, past []*coordv1.PastHold) bool {
	command := e.CommandPrefix() + "explain shards "
	if set, shard, n := display.ShardOfObject(d, past); n > 0 {
		x.PartOf = set
		x.addf("It is shard %d of the set %s, which has %s. To see the whole set: %s", shard, display.QuoteFull(set), display.Plural(n, "shard"), command+shell.Operand(set))
	} else if (display.ShardParts{Semaphore: d}).InUse() {
		x.PartOf = d.GetName()
		x.addf("Its holders are the workers of a shard set. To see the whole set: %s", command+shell.Operand(d.GetName()))
	}
	return x.PartOf != ""
}

// watchShards implements "explain shards NAME -w". It watches the shards' owners or, if the user may not
// read those, the set's workers.
func (e *explainer) watchShards(ctx context.Context) error {
	var parts display.ShardParts
	if err := e.listShards(ctx, &parts); err != nil {
		return err
	}
	req := &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_ELECTION, Prefix: e.name + "/"}
	if parts.ElectionsHidden {
		req = &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: e.name}
	}
	w := &displayWatcher{App: e.App, fetch: e.displayShards}
	return e.nodes.Watch(ctx, e.action, req, w.handle)
}

// displayShards returns the current explanation for a shard set, even if the set does not exist yet.
func (e *explainer) displayShards(ctx context.Context, revision uint64) (rendering, error) {
	x, err := e.findShards(ctx)
	state := "absent"
	switch {
	case isNotFound(err):
		x = new(explanation)
		x.addf("There is no shard set %s.", display.QuoteFull(e.name))
	case err != nil:
		return rendering{}, err
	default:
		state = fmt.Sprint(x.set.Summary(), x.set.Delayed, x.set.Table())
	}
	return rendering{revision: max(revision, x.desc.GetRevision()), json: x, text: e.text(x), state: state}, nil
}
