package client

import (
	"context"
	"iter"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/rpcerror"
)

// listPageSize is the maximum ListObjects page size.
const listPageSize = 1_000

// Observe returns an iterator that yields the owners of all shards, initially and whenever they
// change. Each result is a new slice indexed by shard number. Observe resumes automatically after a
// reconnect. Iteration stops when ctx is done, the client is closed, or a permanent error occurs.
//
// Several changes can be combined into one result, but a shard's term never decreases. Results can be
// stale, so a request might be routed to a former owner. A worker must therefore check that the
// shard's context is still active. In addition, the data store must check the term as a fencing token.
func (s *Shards) Observe(ctx context.Context) iter.Seq2[[]Leader, error] {
	return func(yield func([]Leader, error) bool) {
		err := s.session.runWatch(ctx, "observe shards "+s.name, func(ctx context.Context) error {
			if s.invalid != nil {
				return s.invalid
			}
			o := &shardObserver{
				watcher: newWatcher(s.session, Ref{Kind: KindElection, Name: s.name + "/"}),
				set:     s, owners: slices.Repeat([]Leader{{Vacant: true}}, s.n), changed: true,
			}
			o.isPrefix, o.onHistoryLost = true, o.startOver
			o.onResponse = func(r *coordv1.WatchResponse) error {
				err := o.update(ctx, r)
				if err == nil && o.changed {
					o.changed, o.stopped = false, !yield(slices.Clone(o.owners), nil)
				}
				return err
			}
			return o.run(ctx)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// A shardObserver tracks the owner of each shard. It starts a watch, lists the current owners, and
// then applies the changes that the watch reports. Because the watch starts first, the list might
// already include some of those changes.
type shardObserver struct {
	watcher
	set     *Shards
	owners  []Leader
	changed bool // the owners have changed since they were last yielded
}

func (o *shardObserver) update(ctx context.Context, r *coordv1.WatchResponse) error {
	check := !o.hasRevision || r.GetSkipped() > 0
	if check {
		if err := o.list(ctx); err != nil {
			return err
		}
	}
	for _, c := range r.GetChanges() {
		set, shard, _ := core.ParseShardName(c.GetName())
		if set != o.set.name { // a longer name with the same prefix
			continue
		}
		check = check || c.GetNote() != core.ShardNote(o.set.n)
		now := leaderInChange(c)
		now.Vacant = c.GetType() == coordv1.ChangeType_CHANGE_TYPE_ENDED || c.GetType() == coordv1.ChangeType_CHANGE_TYPE_DELAYED
		o.setOwner(shard, now)
	}
	if !check {
		return nil
	}
	_, err := o.set.workers(ctx) // checks n
	return err
}

// setOwner updates a shard's owner, ignoring stale updates.
func (o *shardObserver) setOwner(shard int, now Leader) {
	if shard >= len(o.owners) {
		return
	}
	if known := &o.owners[shard]; now.Term > known.Term || now.Term == known.Term && now.Vacant && !known.Vacant {
		*known, o.changed = now, true
	}
}

// list reads the owners of all shards. If it fails with a transient error, the watcher calls it again.
func (o *shardObserver) list(ctx context.Context) error {
	ctx, cancel := o.route.Bind(ctx)
	defer cancel()
	listed := slices.Clone(o.owners)
	for shard := range listed {
		listed[shard].Vacant = true
	}
	req := &coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_ELECTION, Prefix: o.ref.Name, PageSize: listPageSize}
	for more := true; more; more = req.GetPageToken() != "" {
		page, err := coordv1.NewInspectServiceClient(o.route).ListObjects(ctx, req)
		if err != nil {
			return rpcerror.Decode(err)
		}
		for _, object := range page.GetObjects() {
			set, shard, _ := core.ParseShardName(object.GetName())
			if p := object.GetHolder(); set == o.set.name && shard < len(listed) && p != nil {
				listed[shard] = Leader{Vacant: p.GetDelayed() != nil, Value: p.GetValue(), Term: Token(p.GetToken()), Who: holderFrom(p)}
			}
		}
		req.PageToken = page.GetNextPageToken()
	}
	for shard, now := range listed {
		o.setOwner(shard, now)
	}
	return nil
}
