package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap" //nolint:depguard // etcd's client takes no other logger
	"golang.org/x/sync/errgroup"

	"coordd.dev/test/bench/workload"
)

func dialEtcd(ctx context.Context, address string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{address}, Context: ctx, Logger: zap.NewNop()})
}

// etcdClient connects, and opens a session that lasts until the process exits.
func etcdClient(ctx context.Context, address string) (workload.Client, error) {
	c, err := dialEtcd(ctx, address)
	if err != nil {
		return workload.Client{}, err
	}
	session, err := concurrency.NewSession(c)
	return workload.Client{Operation: func(ctx context.Context, g *errgroup.Group, r workload.Request) (workload.Operation, error) {
		return etcdOperation(ctx, g, session, r)
	}}, err
}

// etcdOperation returns an operation on etcd. For a primitive that etcd lacks, it makes only the reads or writes that
// any implementation would need.
func etcdOperation(ctx context.Context, g *errgroup.Group, session *concurrency.Session, r workload.Request) (workload.Operation, error) {
	c, value := session.Client(), workload.Element(0, r.Size)
	key := func(i int) string { return r.Name + "/" + strconv.Itoa(i) }
	put := func(ctx context.Context, caller int) error {
		data, err := json.Marshal(value)
		if err == nil {
			_, err = c.Put(ctx, key(caller%workload.MapKeys), string(data))
		}
		return err
	}
	switch r.Workload {
	case "map-get", "once", "flight-kept":
		return func(ctx context.Context, _ int) error {
			response, err := c.Get(ctx, key(0))
			var got string
			if err == nil && len(response.Kvs) > 0 {
				err = json.Unmarshal(response.Kvs[0].Value, &got)
			}
			return workload.Expect(got, value, err)
		}, nil
	case "map-put", "limiter":
		return put, nil
	case "watch":
		responses, changes := c.Watch(ctx, r.Name+"/", clientv3.WithPrefix(), clientv3.WithCreatedNotify()), make(chan struct{}, r.Count)
		created := <-responses
		g.Go(func() error {
			for response := range responses {
				for range response.Events {
					changes <- struct{}{}
				}
			}
			return nil
		})
		return workload.Watched(put, changes), created.Err()
	case "lock":
		return func(ctx context.Context, caller int) error {
			m := concurrency.NewMutex(session, key(caller))
			return errors.Join(m.Lock(ctx), m.Unlock(ctx))
		}, nil
	case "election":
		return func(ctx context.Context, caller int) error {
			e := concurrency.NewElection(session, key(caller))
			return errors.Join(e.Campaign(ctx, "candidate"), e.Resign(ctx))
		}, nil
	case "semaphore", "waitgroup", "flight":
		return func(ctx context.Context, caller int) error {
			_, err1 := c.Put(ctx, key(caller), "", clientv3.WithLease(session.Lease()))
			_, err2 := c.Delete(ctx, key(caller))
			return errors.Join(err1, err2)
		}, nil
	}
	return nil, errors.ErrUnsupported
}
