package server

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/raftstore"
)

// awaitLeaderLimit is the maximum time that an AwaitLeader call waits. It is below one minute, which is
// the idle timeout of many proxies.
const awaitLeaderLimit = 30 * time.Second

// AwaitLeader implements coordv1.ClusterServiceServer. It reports a new leader even before that leader
// has committed its first entry, so that clients can connect in the meantime. Their calls then wait in
// Server.route.
func (c *cluster) AwaitLeader(ctx context.Context, req *coordv1.AwaitLeaderRequest) (*coordv1.AwaitLeaderResponse, error) {
	limit := time.NewTimer(awaitLeaderLimit)
	defer limit.Stop()
	c.news.size.Add(1)
	defer c.news.size.Add(-1)
	for {
		news := c.news.next()
		l, _ := c.cfg.Log.Leadership()
		if l.LeaderID == c.cfg.NodeID || l.LeaderID != "" && l.Term > req.GetAfterTerm() {
			return c.describeLeader(ctx, l), nil
		}
		select {
		case <-news:
		case <-limit.C:
			l, _ = c.cfg.Log.Leadership()
			return c.describeLeader(ctx, l), nil
		case <-c.stopping:
			return nil, apierror.Stopping()
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
}

func (c *cluster) describeLeader(ctx context.Context, l raftstore.Leadership) *coordv1.AwaitLeaderResponse {
	if l.LeaderID == "" {
		return &coordv1.AwaitLeaderResponse{}
	}
	return &coordv1.AwaitLeaderResponse{Term: l.Term, LeaderAddress: c.clientAddress(ctx, l.LeaderID), Leading: l.LeaderID == c.cfg.NodeID}
}

// clientAddress returns a member's client address, or "" if it is unknown. It never queries another node.
func (c *cluster) clientAddress(ctx context.Context, id string) string {
	if id == c.cfg.NodeID {
		address, _ := c.cfg.Locate(ctx, id) // empty on error
		return address
	}
	return cmp.Or(c.leadership.AddressOf(id), c.cfg.Contact(id).Client)
}
