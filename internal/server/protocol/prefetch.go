package protocol

import (
	"math"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/apierror"
)

const (
	invalidPrefetch     = "prefetch is invalid"
	invalidPrefetchHint = "choose a value from 1 to 1024, set acknowledge and try, and omit fresh_only and any lock-delay"
)

// ParsePrefetch validates the prefetch field of a unary receive, and stores it in the arm.
func ParsePrefetch(action string, req *coordv1.ReceiveRequest, a *core.Arm) error {
	n := req.GetPrefetch()
	if n < 0 || n > core.MaxBatch || n > 0 && (!a.Ack || a.Fresh || !req.GetTry()) {
		return apierror.Invalid(action, invalidPrefetch, invalidPrefetchHint)
	}
	a.Prefetch = uint16(n)
	return nil
}

// ParseIndexes sorts the indexes of elements in a batch. Like [Clip], it shortens a list that is too long, but the state
// machine still rejects it.
func ParseIndexes(in []int32) []int64 {
	if len(in) == 0 {
		return nil
	}
	out := make([]int64, min(len(in), core.MaxBatch+1))
	for i := range out {
		out[i] = int64(in[i])
	}
	slices.Sort(out)
	return out
}

// EncodePrefetched converts the elements of a batch. They share one allocation.
func EncodePrefetched(batch []core.Prefetched) (elements [][]byte, attempts []int32) {
	size := 0
	for _, e := range batch {
		size += len(e.Data)
	}
	buf := make([]byte, 0, size)
	elements, attempts = make([][]byte, len(batch)), make([]int32, len(batch))
	for i, e := range batch {
		buf = append(buf, e.Data...)
		elements[i], attempts[i] = buf[len(buf)-len(e.Data):], int32(min(e.Attempt, math.MaxInt32))
	}
	return elements, attempts
}
