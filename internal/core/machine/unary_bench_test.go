package machine_test

import (
	"strconv"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// BenchmarkBusySession measures a session without a stream that makes 2,000 calls per second, before and after the
// version that remembers request IDs. It also reports the size of the state at the end.
func BenchmarkBusySession(b *testing.B) {
	for _, version := range []uint64{core.VersionOfExactRetries - 1, machine.Version} {
		for _, ids := range []struct{ name, suffix string }{{"consecutive", ""}, {"unrelated", "x"}} {
			b.Run(ids.name+"/version="+strconv.FormatUint(version, 10), func(b *testing.B) {
				r := newHarnessAt(b, version)
				opened, _ := r.apply(0, &machine.Open{TTL: 10_000 * ms})
				s := opened[0].(machine.OpenResult).Session
				renew := &machine.Renew{Sessions: []core.SessionID{s}}
				for n := 1; b.Loop(); n++ {
					if n%2_000 == 0 {
						r.apply(1_000*ms, renew)
					}
					if got, _ := r.call(s, strconv.Itoa(n)+ids.suffix, addOp("g", 1)); got.Refusal != 0 {
						b.Fatalf("call %d was refused: %d", n, got.Refusal)
					}
				}
				b.ReportMetric(float64(r.machine.Size().Coordination.Memory), "state-bytes")
			})
		}
	}
}
