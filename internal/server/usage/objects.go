package usage

import (
	"cmp"
	"maps"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

const (
	maxObjectRows = 20
	maxObjects    = 10_000 // maximum number of objects tracked at a time
)

// objectSums totals the usage of each object, to find the largest objects in bounded memory. When the map
// is full, the smaller half of its objects is discarded. If a discarded object is added again later, its
// total is therefore too low.
type objectSums map[core.Object]*quota.Amounts

// add adds a charge to its object's total. It ignores charges that deleting or purging the object would
// not free.
func (s objectSums) add(c quota.Charge) {
	if c.Resource.Kind() == 0 {
		return
	}
	if s[c.On] == nil {
		if len(s) == maxObjects {
			for _, small := range s.ranked()[maxObjects/2:] {
				delete(s, small)
			}
		}
		s[c.On] = new(quota.Amounts)
	}
	s[c.On][c.Resource] += c.N
}

// ranked returns the objects, starting with the one that uses the largest part of the cluster's resources.
func (s objectSums) ranked() []core.Object {
	sizes := make(map[core.Object]float64, len(s))
	for on, sum := range s {
		for r := range quota.Quotas() {
			sizes[on] += float64(sum[r]) / float64(r.Max())
		}
	}
	return slices.SortedFunc(maps.Keys(s), func(a, b core.Object) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
}

// largest returns a row for each of the largest objects.
func (s objectSums) largest(l *quota.Ledger) (rows []*coordv1.ObjectUsage) {
	for _, on := range s.ranked()[:min(len(s), maxObjectRows)] {
		rows = append(rows, &coordv1.ObjectUsage{Kind: coordv1.Kind(on.Kind), Name: on.Name, Resources: shareOfCluster(l, s[on])})
	}
	return rows
}
