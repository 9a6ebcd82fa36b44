package app

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// ListShards returns all elections under the shard set's prefix. The result may include elections that
// are not shards.
func (n *Nodes) ListShards(ctx context.Context, action, set string) (elections []*coordv1.ObjectSummary, err error) {
	req := &coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_ELECTION, Prefix: set + "/", PageSize: 1_000}
	for more := true; more; more = req.GetPageToken() != "" {
		page, err := n.ListObjects(ctx, action, req)
		if err != nil {
			return nil, err
		}
		elections, req.PageToken = append(elections, page.GetObjects()...), page.GetNextPageToken()
	}
	return elections, nil
}

// ShardSetJSON is the JSON representation of a shard set. A field is null if the user lacks permission
// to read it.
type ShardSetJSON struct {
	Name     string            `json:"name"`
	Count    int               `json:"count"`
	Workers  *int              `json:"workers"`
	Standbys *int              `json:"standbys"`
	Unowned  []int             `json:"unowned"`
	Delayed  []int             `json:"in_lock_delay"` // a subset of Unowned
	Members  []ShardMemberJSON `json:"members"`
}

// ShardMemberJSON describes a client participating in a shard set.
type ShardMemberJSON struct {
	Value     string            `json:"value"`
	Role      display.ShardRole `json:"role"`
	Session   string            `json:"session_id"`
	Who       string            `json:"who"`
	MayBeDead bool              `json:"may_be_dead,omitempty"`
	Shards    []int             `json:"shards"`
}

// NewShardSetJSON converts s to its JSON representation.
func NewShardSetJSON(s *display.ShardSet) *ShardSetJSON {
	list := func(shards []int) []int {
		if s.OwnersHidden {
			return nil
		}
		return append([]int{}, shards...)
	}
	v := &ShardSetJSON{Name: s.Name, Count: s.Count, Unowned: list(s.Unowned), Delayed: list(s.Delayed), Members: []ShardMemberJSON{}}
	if !s.WorkersHidden {
		v.Workers, v.Standbys = &s.Workers, &s.Standbys
	}
	for _, m := range s.Members {
		v.Members = append(v.Members, ShardMemberJSON{m.Value, m.Role, display.SessionID(m.Party.GetSessionId()), m.Client(), display.MayBeDead(m.Party), list(m.Shards)})
	}
	return v
}
