package usage

import (
	"fmt"

	"github.com/dustin/go-humanize"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/capacity"
)

// ExplainCapacity describes the usage of one of a node's resources, and suggests a remedy. It names the
// client with the highest usage only if reader is that client or is quota.Cluster, which may see all
// clients.
func ExplainCapacity(g *capacity.Guard, u capacity.Usage, reader quota.Client) *rpcerror.Error {
	switch u.Resource {
	case capacity.EtcdDatabase:
		return rpcerror.New("", fmt.Sprintf("%s: it holds %s, including history and other programs' data, and coordd's limit is %s of its %s quota (limit %s)",
			core.EtcdIsFull, byteSize(u.Used), byteSize(u.Bytes), byteSize(u.Budget), u.Resource.QuotaName()),
			"write less until etcd compacts its history, delete data, or "+enlargeEtcd(u))
	case capacity.SmallestDisk:
		return rpcerror.New("", fmt.Sprintf("node %s is low on disk space: the cluster holds %s, and the node can hold %s with its budget of %s (%s)",
			u.Node, byteSize(u.Used), byteSize(u.Max), byteSize(u.Budget), u.Resource.QuotaName()),
			"give it more disk space; if its disk fills up, the cluster continues without it")
	default:
	}
	noun, parts := string(u.Resource), fmt.Sprintf("%s of payloads, %s for sessions and locks", byteSize(u.Load[capacity.Payloads]), byteSize(u.Load[capacity.Coordination]))
	if u.Resource == capacity.Memory {
		parts += fmt.Sprintf(", %s for connections and watches", byteSize(u.Load[capacity.Serving]))
	} else {
		noun += " space"
	}
	text := fmt.Sprintf("%s %s: it holds %s (%s), and node %s can hold %s with its budget of %s (limit %s)",
		core.ClusterIsFull, noun, byteSize(u.Used), parts, u.Node, byteSize(u.Max), byteSize(u.Budget), u.Resource.QuotaName())
	enlarge := "give the nodes more " + noun
	if u.Resource == capacity.Etcd {
		enlarge = enlargeEtcd(u)
	}
	switch largest := g.Largest(u.Resource); {
	case u.Bytes == 0 || largest.Size == 0: // a cleanup would not help
		return rpcerror.New("", text, enlarge)
	case reader != quota.Cluster && reader != largest.Client:
		return rpcerror.New("", text, "ask an administrator to run `coordctl usage`, or to "+enlarge)
	case largest.Resource == 0:
		return rpcerror.New("", fmt.Sprintf("%s, and %s %s in session streams, watches and waiting calls", text, subject(largest.Client), byteSize(largest.Used)),
			enlarge+", or stop some of the processes that `coordctl session ls` lists")
	default:
		hint := advice(largest.Usage) + "; or " + enlarge
		if largest.Resource == quota.ChannelBytes { // a purge loses jobs, so it is not the first choice
			hint = "let receivers drain the channels; or " + hint
		}
		return rpcerror.New("", fmt.Sprintf("%s, and %s %s %s", text, subject(largest.Client), amount(largest.Resource, largest.Used), largest.Resource.Noun()), hint)
	}
}

func enlargeEtcd(u capacity.Usage) string {
	if u.Assumed {
		return "set --etcd-quota-bytes, because etcd does not report its quota and coordd only warns without it"
	}
	return "raise etcd's quota"
}

func byteSize(n int64) string { return humanize.IBytes(uint64(n)) }

// AddCapacity adds the nodes' resources to a report, and puts any warnings about them first.
func AddCapacity(out *coordv1.GetUsageResponse, g *capacity.Guard, reader quota.Client) {
	var warnings []string
	for _, u := range g.Usages() {
		q := capacityQuota(u)
		out.Cluster = append(out.Cluster, &coordv1.ResourceUsage{Resource: q.Resource, Used: q.Used, Limit: q.Limit})
		if u.IsHigh() {
			warnings = append(warnings, ExplainCapacity(g, u, reader).Error())
		}
	}
	out.Warnings = append(warnings, out.Warnings...)
}

// CapacityMetrics reports the nodes' resources as cluster-wide limits.
func CapacityMetrics(g *capacity.Guard) (all []telemetry.Quota) {
	for _, u := range g.Usages() {
		all = append(all, capacityQuota(u))
	}
	return all
}

// capacityQuota converts u to a metric. The limit is never 0, because consumers divide by it.
func capacityQuota(u capacity.Usage) telemetry.Quota {
	return telemetry.Quota{Client: Name(quota.Cluster), Resource: u.Resource.QuotaName(), Used: u.Used, Limit: max(u.Max, 1)}
}
