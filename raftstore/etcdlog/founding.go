package etcdlog

import (
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
)

// Found bootstraps a cluster by creating an empty log under prefix, with the given cluster ID. If a
// log already exists there, Found leaves it unchanged. In both cases, it returns the log's cluster ID.
// Multiple nodes may call Found concurrently.
func Found(ctx context.Context, client *clientv3.Client, prefix, cluster string) (string, error) {
	res, err := namespace.NewKV(client.KV, prefix).Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(keyCluster), "=", 0)).
		Then(bootstrapOps("", cluster)...).
		Else(clientv3.OpGet(keyCluster)).
		Commit()
	if err != nil {
		return "", fmt.Errorf("create a cluster in etcd under %s: %w", prefix, err)
	}
	if res.Succeeded {
		return cluster, nil
	}
	return string(res.Responses[0].GetResponseRange().Kvs[0].Value), nil
}

// FoundOnly is like [Found], but is meant for an etcd cluster dedicated to a single log. It creates
// the log only if etcd is completely empty, and returns the prefix of the new or existing log.
func FoundOnly(ctx context.Context, client *clientv3.Client, prefix, cluster string) (string, error) {
	const all = "\x00" // etcd interprets the range from this key to itself as all keys
	reads := []clientv3.Op{clientv3.OpGet(prefix + keyCluster), clientv3.OpGet(all, clientv3.WithFromKey(), clientv3.WithLimit(1))}
	// Check with a plain read first. The comparison below is expensive if etcd is not empty, because it makes every
	// member read all values.
	res, err := client.Txn(ctx).Then(reads...).Commit()
	if err == nil && res.Responses[1].GetResponseRange().Count == 0 {
		empty := clientv3.Compare(clientv3.CreateRevision(all), "=", 0).WithRange(all)
		if res, err = client.Txn(ctx).If(empty).Then(bootstrapOps(prefix, cluster)...).Else(reads...).Commit(); err == nil && res.Succeeded {
			return prefix, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("create a cluster in etcd under %s: %w", prefix, err)
	}
	if res.Responses[0].GetResponseRange().Count > 0 {
		return prefix, nil
	}
	return strings.TrimSuffix(string(res.Responses[1].GetResponseRange().Kvs[0].Key), keyCluster), nil // keyCluster sorts first among a log's keys
}

func bootstrapOps(prefix, cluster string) []clientv3.Op {
	return []clientv3.Op{
		clientv3.OpPut(prefix+keyCluster, cluster),
		clientv3.OpPut(prefix+keyFirst, number(1)),
		clientv3.OpPut(prefix+keyTail, number(0)),
	}
}

// A Founding records the creation of a log. The zero value means that no log exists.
type Founding struct {
	Cluster  string // the cluster ID
	Revision int64  // the etcd revision at which the log was created
}

// FindFounding returns the cluster ID and creation revision of the log under prefix.
func FindFounding(ctx context.Context, client *clientv3.Client, prefix string) (Founding, error) {
	res, err := client.Get(ctx, prefix+keyCluster)
	if err != nil {
		return Founding{}, fmt.Errorf("look for a cluster in etcd under %s: %w", prefix, err)
	}
	for _, kv := range res.Kvs {
		return Founding{string(kv.Value), kv.CreateRevision}, nil
	}
	return Founding{}, nil
}

// Cluster returns the cluster ID of the log under prefix, or "" if no log exists there.
func Cluster(ctx context.Context, client *clientv3.Client, prefix string) (string, error) {
	f, err := FindFounding(ctx, client, prefix)
	return f.Cluster, err
}

// Known reports whether a log exists under prefix. It reads from a single etcd member, so it works
// without a quorum. The result might be stale.
func Known(ctx context.Context, client *clientv3.Client, prefix string) (bool, error) {
	res, err := client.Get(ctx, prefix+keyCluster, clientv3.WithSerializable())
	if err != nil {
		return false, fmt.Errorf("look for a log in etcd under %s: %w", prefix, err)
	}
	return len(res.Kvs) > 0, nil
}
