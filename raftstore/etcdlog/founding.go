package etcdlog

import (
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
)

// Found creates an empty log below the prefix, with cluster as the id of its cluster, unless there is
// one. It returns the id of the log that is there now. Several nodes may call it at the same time.
func Found(ctx context.Context, client *clientv3.Client, prefix, cluster string) (string, error) {
	res, err := namespace.NewKV(client.KV, prefix).Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(keyCluster), "=", 0)).
		Then(foundingOps("", cluster)...).
		Else(clientv3.OpGet(keyCluster)).
		Commit()
	if err != nil {
		return "", fmt.Errorf("create a cluster in etcd below %s: %w", prefix, err)
	}
	if res.Succeeded {
		return cluster, nil
	}
	return string(res.Responses[0].GetResponseRange().Kvs[0].Value), nil
}

// FoundOnly is like Found for an etcd that must have only one log. It creates the log only if etcd has no keys at all,
// and returns the prefix of the log that is there now.
func FoundOnly(ctx context.Context, client *clientv3.Client, prefix, cluster string) (string, error) {
	const all = "\x00" // as both ends of a range
	reads := []clientv3.Op{clientv3.OpGet(prefix + keyCluster), clientv3.OpGet(all, clientv3.WithFromKey(), clientv3.WithLimit(1))}
	res, err := client.Txn(ctx).Then(reads...).Commit() // first, because the comparison makes every member read all values
	if err == nil && res.Responses[1].GetResponseRange().Count == 0 {
		empty := clientv3.Compare(clientv3.CreateRevision(all), "=", 0).WithRange(all)
		if res, err = client.Txn(ctx).If(empty).Then(foundingOps(prefix, cluster)...).Else(reads...).Commit(); err == nil && res.Succeeded {
			return prefix, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("create a cluster in etcd below %s: %w", prefix, err)
	}
	if res.Responses[0].GetResponseRange().Count > 0 {
		return prefix, nil
	}
	return strings.TrimSuffix(string(res.Responses[1].GetResponseRange().Kvs[0].Key), keyCluster), nil // it sorts first in a log
}

func foundingOps(prefix, cluster string) []clientv3.Op {
	return []clientv3.Op{
		clientv3.OpPut(prefix+keyCluster, cluster),
		clientv3.OpPut(prefix+keyFirst, number(1)),
		clientv3.OpPut(prefix+keyTail, number(0)),
	}
}

// A Founding describes the log below a prefix. The zero value means that there is none.
type Founding struct {
	Cluster  string // the id of the log's cluster
	Revision int64  // of etcd, at which Found created it
}

// FindFounding returns the Founding of the log below the prefix.
func FindFounding(ctx context.Context, client *clientv3.Client, prefix string) (Founding, error) {
	res, err := client.Get(ctx, prefix+keyCluster)
	if err != nil {
		return Founding{}, fmt.Errorf("look for a cluster in etcd below %s: %w", prefix, err)
	}
	for _, kv := range res.Kvs {
		return Founding{string(kv.Value), kv.CreateRevision}, nil
	}
	return Founding{}, nil
}

// Cluster returns the id of the cluster whose log is below the prefix, or "" if there is none.
func Cluster(ctx context.Context, client *clientv3.Client, prefix string) (string, error) {
	f, err := FindFounding(ctx, client, prefix)
	return f.Cluster, err
}

// Known reports whether there is a log below the prefix, according to the one member of etcd that gets
// the request. It works without a majority of etcd's members, but may be out of date.
func Known(ctx context.Context, client *clientv3.Client, prefix string) (bool, error) {
	res, err := client.Get(ctx, prefix+keyCluster, clientv3.WithSerializable())
	if err != nil {
		return false, fmt.Errorf("look for a log in etcd below %s: %w", prefix, err)
	}
	return len(res.Kvs) > 0, nil
}
