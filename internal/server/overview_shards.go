package server

import (
	"context"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
)

// ownersMetadataBytes limits the total size of the shard owners' metadata in one response.
const ownersMetadataBytes = 768 << 10

// shardOwners returns the shard owners if the object is a shard set's semaphore, and nil otherwise.
func (o *overview) shardOwners(ctx context.Context, view machine.View, on core.Object) *coordv1.ShardOwners {
	n := view.NumShards(on.Name)
	if on.Kind != core.Semaphore || n == 0 || !o.cfg.Replica.IsShardSet(on.Name) {
		return nil
	}
	for shard := range n {
		if !o.admission.MayRead(ctx, core.Object{Kind: core.Election, Name: core.ShardName(on.Name, shard)}) {
			return &coordv1.ShardOwners{Hidden: true}
		}
	}
	return shardOwnersOf(query.Shards(view, on.Name))
}

// shardOwnersOf builds the response. To limit its size, it truncates strings but never omits a shard,
// because an omitted shard would appear to have no owner.
func shardOwnersOf(held []machine.Summary) *coordv1.ShardOwners {
	cut := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), core.MaxWorkerValue)], "") }
	out, metadataBytes := new(coordv1.ShardOwners), 0
	for i := range held {
		p := held[i].Holder
		p.Note, p.Value = cut(p.Note), cut(p.Value)
		if metadataBytes += len(p.Metadata); metadataBytes > ownersMetadataBytes {
			p.Metadata = ""
		}
		out.Elections = append(out.Elections, summaryOf(&held[i]))
	}
	return out
}
