package usage

import (
	"cmp"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// Size limits for a report.
const (
	maxRows     = 200 // per table: clients or prefixes
	MaxWarnings = 20
	maxPrefixes = 10_000 // distinct prefixes that are tracked
)

// High returns the usages that operators should be warned about, for the cluster and the given clients.
// Those closest to their limits come first.
func High(l *quota.Ledger, clients []quota.Client) (high []quota.Usage) {
	for _, c := range append(slices.Clip(clients), quota.Cluster) {
		for r := range quota.Quotas() {
			if u := l.Usage(c, r); u.IsHigh() {
				high = append(high, u)
			}
		}
	}
	slices.SortStableFunc(high, func(a, b quota.Usage) int { return cmp.Compare(b.Fraction(), a.Fraction()) })
	return high
}

// Report returns the usage of the cluster and the given clients. If seesAll is set, the warnings may also
// name other clients.
func Report(l *quota.Ledger, clients []quota.Client, seesAll bool) *coordv1.GetUsageResponse {
	out := &coordv1.GetUsageResponse{QuotasApply: true}
	for r := range quota.Resources() {
		out.Cluster = append(out.Cluster, encode(l.Usage(quota.Cluster, r)))
	}
	for _, c := range clients {
		if used := usedResources(func(r quota.Resource) quota.Usage { return l.Usage(c, r) }); used != nil {
			out.Clients = append(out.Clients, &coordv1.ClientUsage{Name: Name(c), Principal: c.Principal(), Host: c.Host(), Resources: used})
		}
	}
	out.Clients, out.MoreClients = fullest(out.Clients)
	high := High(l, clients)
	if !seesAll {
		l = nil
	}
	for _, u := range high[:min(len(high), MaxWarnings)] {
		out.Warnings = append(out.Warnings, Explain(u, l).Error())
	}
	return out
}

// AddPrefixes sums the charges for which counts returns true, grouped by the name component that follows
// prefix. It adds the largest sums to out, along with the largest objects whose names have no further
// component. It scans the whole state.
func AddPrefixes(out *coordv1.GetUsageResponse, v machine.View, prefix string, counts func(quota.Charge) bool) {
	sums, objects := map[string]*quota.Amounts{prefix: {}}, objectSums{}
	v.Charges(func(c quota.Charge) {
		if c.N == 0 || c.On.Name == "" || !strings.HasPrefix(c.On.Name, prefix) || !counts(c) {
			return
		}
		group := NextPrefix(c.On.Name, prefix)
		if group == prefix {
			objects.add(c)
		}
		if sums[group] == nil && len(sums) <= maxPrefixes {
			sums[group] = new(quota.Amounts)
		}
		cmp.Or(sums[group], sums[prefix])[c.Resource] += c.N
	})
	var rows []*coordv1.PrefixUsage
	for group, sum := range sums {
		if used := shareOfCluster(v.Ledger(), sum); used != nil {
			rows = append(rows, &coordv1.PrefixUsage{Prefix: group, Resources: used})
		}
	}
	slices.SortFunc(rows, func(a, b *coordv1.PrefixUsage) int { return strings.Compare(a.GetPrefix(), b.GetPrefix()) })
	out.Prefixes, out.MorePrefixes = fullest(rows)
	out.Objects = objects.largest(v.Ledger())
}

// shareOfCluster returns each nonzero amount in sum, paired with the cluster-wide limit for its resource.
func shareOfCluster(l *quota.Ledger, sum *quota.Amounts) []*coordv1.ResourceUsage {
	return usedResources(func(r quota.Resource) quota.Usage {
		return quota.Usage{Resource: r, Used: sum[r], Limit: l.Usage(quota.Cluster, r).Limit}
	})
}

// NextPrefix returns name up to and including the first slash or colon after prefix, or prefix itself if
// there is none. The name must begin with prefix.
func NextPrefix(name, prefix string) string {
	return name[:len(prefix)+strings.IndexAny(name[len(prefix):], "/:")+1]
}

func encode(u quota.Usage) *coordv1.ResourceUsage {
	return &coordv1.ResourceUsage{Resource: u.Resource.String(), Used: u.Used, Limit: u.Limit}
}

// usedResources returns the resources with nonzero usage. Those closest to their limits come first.
func usedResources(of func(quota.Resource) quota.Usage) (used []*coordv1.ResourceUsage) {
	for r := range quota.Resources() {
		if u := of(r); u.Used > 0 {
			used = append(used, encode(u))
		}
	}
	slices.SortStableFunc(used, fullerFirst)
	return used
}

func fullerFirst(a, b *coordv1.ResourceUsage) int {
	return cmp.Compare(float64(b.GetUsed())/float64(b.GetLimit()), float64(a.GetUsed())/float64(a.GetLimit()))
}

// A row is one line of a usage report, for a client or a prefix. It must list at least one resource.
type row interface {
	GetResources() []*coordv1.ResourceUsage
}

// fullest returns the maxRows rows that are closest to a limit, and the number of rows omitted.
func fullest[R row](rows []R) ([]R, int64) {
	slices.SortStableFunc(rows, func(a, b R) int { return fullerFirst(a.GetResources()[0], b.GetResources()[0]) })
	n := min(len(rows), maxRows)
	return rows[:n], int64(len(rows) - n)
}
