package etcdclient

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"coordd.dev/internal/platform/sleep"
)

var errFollower = errors.New("the member is not etcd's leader")

// probe returns nil if the member can serve this client.
func (c *conn) probe(ctx context.Context) error {
	want := c.client.probeValue.Load() // load this before the read, because the key may be created at any time
	res, err := c.readProbeKey(ctx, c)
	if err != nil {
		return err
	}
	var value string
	for _, kv := range res.GetKvs() {
		value = string(kv.GetValue())
		c.client.probeValue.CompareAndSwap(nil, &value)
	}
	if want != nil && value != *want {
		return c.rejectForeign("does not have this node's log")
	}
	c.header.Store(res.GetHeader())
	return nil
}

func (c *conn) readProbeKey(ctx context.Context, via grpc.ClientConnInterface) (*etcdserverpb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), attemptTimeout)
	defer cancel()
	return etcdserverpb.NewKVClient(via).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(c.client.cfg.ProbeKey)})
}

// admit probes a new connection. Before it logs in, it checks that the member responds to a read without a token. Other
// connections to the endpoint may have to wait for the login, so it must not go to an unresponsive member.
func (c *conn) admit(ctx context.Context) error {
	if c.client.cfg.Username != "" {
		if _, err := c.readProbeKey(ctx, c.grpc); err != nil && !IsPermanent(err) && !rejectsToken(err.Error()) {
			return err
		}
	}
	return c.probe(ctx)
}

// admitReplacement probes a new connection twice, with a delay in between. If the whole etcd cluster is resuming after
// a stall, the delay lets the current member respond first, which avoids a needless failover.
func (c *conn) admitReplacement(ctx context.Context) error {
	if err := c.admit(ctx); err != nil {
		return err
	}
	sleep.For(ctx, retryInterval)
	return c.probe(ctx)
}

// admitLeader accepts a new connection only if its member is the leader and responds promptly.
func (c *conn) admitLeader(ctx context.Context) error {
	if err := c.admit(ctx); err != nil {
		return err
	}
	if err := c.checkLeader(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, minPatience)
	defer cancel()
	return c.probe(ctx)
}

// checkLeader returns nil if the member considers itself the leader, and errFollower if it does not.
func (c *conn) checkLeader(ctx context.Context) error {
	res, err := etcdserverpb.NewMaintenanceClient(c).Status(ctx, &etcdserverpb.StatusRequest{})
	if err == nil && res.GetLeader() != res.GetHeader().GetMemberId() {
		return errFollower
	}
	return err
}
