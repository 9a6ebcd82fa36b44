package clientsession

import "testing"

// BenchmarkLockUnlock measures a lock and its release: Start, the grant, End and its answer. The
// numbers say how many calls share a frame.
func BenchmarkLockUnlock(b *testing.B) {
	for _, n := range []int{1, 64, 1024} {
		b.Run(map[int]string{1: "1", 64: "64", 1024: "1024"}[n], func(b *testing.B) {
			s := New(Config{TTL: 1 << 60})
			a, _ := s.Connect(0, Secret{})
			s.Attached(0, a.Epoch, Attached{Session: 1})
			calls := make([]CallID, n)
			answers := make([]Answer, 0, n)
			exchange := func(v Status) {
				f, _ := s.NextFrame(n)
				answers = answers[:0]
				for _, op := range f.Ops {
					answers = append(answers, Answer{Seq: op.Seq, Status: v})
				}
				s.Receive(0, a.Epoch, answers)
				s.TakeEvents()
			}
			b.ReportAllocs()
			for i := 0; i < b.N; i += n {
				for k := range calls {
					calls[k] = s.Start(ClassWait, nil)
				}
				exchange(Granted)
				for _, c := range calls {
					s.End(c)
				}
				exchange(Done)
			}
		})
	}
}
