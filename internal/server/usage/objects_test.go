package usage

import (
	"strconv"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

func TestLargestObjectAmongMany(t *testing.T) {
	for _, large := range []int{0, maxObjects, 2 * maxObjects} {
		sums := objectSums{}
		for i := range 2*maxObjects + 1 {
			c := quota.Charge{On: core.Object{Kind: core.Map, Name: strconv.Itoa(i)}, Resource: quota.MapBytes, N: 10}
			sums.add(c)
			if i == large {
				sums.add(c)
			}
			if len(sums) > maxObjects {
				t.Fatalf("%d objects are tracked", len(sums))
			}
		}
		sums.add(quota.KeyCharge(quota.Nobody, "cannot be deleted"))
		rows := sums.largest(quota.NewLedger())
		if len(rows) != maxObjectRows || rows[0].GetName() != strconv.Itoa(large) || rows[0].GetResources()[0].GetUsed() != 20 {
			t.Errorf("map %d is the largest, but the rows are %v", large, rows)
		}
	}
}
