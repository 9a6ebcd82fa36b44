package server_test

import (
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
)

// emptyArms returns n arms, which take two bytes each on the wire.
func emptyArms(n int) []*coordv1.Arm { return slices.Repeat([]*coordv1.Arm{{}}, n) }

// wantLittleMemory checks that f allocates far less than the 200 MB that a million decoded arms take.
func wantLittleMemory(t *testing.T, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 64 {
		t.Errorf("the call allocated %d MiB", n)
	}
}

func TestLongListsAreNotDecoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, arms := startCluster(t), emptyArms(1e6)
		for i, node := range []int{c.leader(), (c.leader() + 1) % 3} {
			unary, stream := newUnaryClient(t, c.conns[node]), newStreamClient(t, c.sessions(node), uint64(i+1))
			wantLittleMemory(t, func() {
				_, err := unary.selectArm(&coordv1.SelectRequest{RequestId: "1", Arms: arms})
				wantMessage(t, err, coordv1.Reason_REASON_INVALID, "select: the call has more than 1024 arms; specify 1 to 1024 arms")
			})

			// On a stream, only the invalid ops fail.
			for _, ops := range []int{1, 1000} {
				var frame []*coordv1.Op
				for range ops {
					frame = append(frame, waitOp(&coordv1.Wait{Arms: arms[:len(arms)/ops]}))
				}
				wantLittleMemory(t, func() {
					first := stream.send(append(frame, noopOp())...)
					for seq := first; seq < stream.seq; seq++ {
						stream.wantOutcome(seq, coordv1.Code_CODE_INVALID)
					}
					stream.wantOutcome(stream.seq, coordv1.Code_CODE_DONE)
				})
			}
		}
	})
}

func TestLongListsOnMultiplexedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, err := startLeader(t).sessions.AttachMany(t.Context())
		testenv.Must(t, err)
		exchange := func(before []*coordv1.StreamPart, frame *coordv1.AttachRequest) *coordv1.AttachResponse {
			message, err := proto.Marshal(frame)
			testenv.Must(t, err, stream.Send(&coordv1.AttachManyRequest{Parts: append(before, &coordv1.StreamPart{Stream: 1, Message: message})}))
			for {
				received, err := stream.Recv()
				testenv.Must(t, err)
				for _, part := range received.GetParts() {
					if response := new(coordv1.AttachResponse); len(part.GetMessage()) > 0 || part.GetEnd() {
						testenv.Must(t, proto.Unmarshal(part.GetMessage(), response))
						return response
					}
				}
			}
		}

		// Any number of parts is valid, so the last one must arrive too.
		attach := &coordv1.Attach{Secret: make([]byte, 16), Instance: 1, Epoch: 1, Ttl: durationpb.New(testTTL)}
		got := exchange(slices.Repeat([]*coordv1.StreamPart{{}}, 50_000), &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: attach}})
		if got.GetAttached() == nil {
			t.Fatalf("got %v, want a session", got)
		}

		op := waitOp(&coordv1.Wait{Arms: emptyArms(1e6)})
		op.Seq = 1
		wantLittleMemory(t, func() { got = exchange(nil, opsFrame(op)) })
		if outcomes := got.GetOutcomes().GetOutcomes(); len(outcomes) != 1 || outcomes[0].GetCode() != coordv1.Code_CODE_INVALID {
			t.Errorf("got %v, want one invalid op", got)
		}
	})
}
