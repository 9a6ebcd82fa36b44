package clientsession

import (
	"cmp"
	"slices"
)

// An acks value collects the seqs of the results that the next frame will acknowledge.
type acks struct {
	seqs      ranges
	n         int
	dataBytes int // size of the results' data, which the cluster stores until they are acknowledged
}

func (a *acks) add(seq uint64) {
	a.n++
	if k := len(a.seqs); k > 0 && a.seqs[k-1].Last+1 == seq {
		a.seqs[k-1].Last = seq
		return
	}
	a.seqs = append(a.seqs, Range{seq, seq})
}

type ranges []Range

// merge sorts r in place and combines adjacent or overlapping ranges.
func (r ranges) merge() []Range {
	slices.SortFunc(r, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	out := r[:0]
	for _, x := range r {
		if k := len(out); k > 0 && x.First <= out[k-1].Last+1 {
			out[k-1].Last = max(out[k-1].Last, x.Last)
			continue
		}
		out = append(out, x)
	}
	return out
}
