package protocol

import (
	"slices"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

func largeSends(n int) []*coordv1.Arm {
	arm := &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: "c", Side: coordv1.Side_SIDE_SEND, Element: make([]byte, core.MaxElement)}
	return slices.Repeat([]*coordv1.Arm{arm}, n)
}

func largeRanges(n int) (ranges []*coordv1.SeqRange) {
	for i := range uint64(n) {
		ranges = append(ranges, &coordv1.SeqRange{First: 1<<62 + 2*i, Last: 1<<62 + 2*i})
	}
	return ranges
}

func TestLargeMessagesFitInLogEntries(t *testing.T) {
	value, huge := make([]byte, core.MaxValue), strings.Repeat("x", 1<<20)
	times := func(n int, op *coordv1.Op) *coordv1.Ops {
		return &coordv1.Ops{Ops: slices.Repeat([]*coordv1.Op{op}, n)}
	}
	for name, in := range map[string]*coordv1.Ops{
		"stores":      times(26, &coordv1.Op{Op: &coordv1.Op_MapOp{MapOp: &coordv1.MapOp{Value: value}}}),
		"sends":       times(26, &coordv1.Op{Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{Arms: largeSends(1)}}}),
		"notes":       times(400, &coordv1.Op{Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{Note: huge[:core.MaxNote]}}}),
		"results":     times(26, &coordv1.Op{Op: &coordv1.Op_Complete{Complete: &coordv1.Complete{Result: value}}}),
		"batches":     times(7, &coordv1.Op{Op: &coordv1.Op_SendAll{SendAll: &coordv1.SendAll{Elements: slices.Repeat([][]byte{value}, 4)}}}),
		"huge batch":  times(1, &coordv1.Op{Op: &coordv1.Op_SendAll{SendAll: &coordv1.SendAll{Elements: slices.Repeat([][]byte{value}, 26)}}}),
		"huge select": times(1, &coordv1.Op{Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{Arms: largeSends(26)}}}),
		"reservation": times(1, &coordv1.Op{Op: &coordv1.Op_LimiterOp{LimiterOp: &coordv1.LimiterOp{Reservation: []byte(huge)}}}),
		"policy":      times(1, &coordv1.Op{Op: &coordv1.Op_SetRetryPolicy{SetRetryPolicy: &coordv1.SetRetryPolicy{Policy: &coordv1.RetryPolicy{DeadLetter: huge}}}}),
		"acks":        {Acknowledged: largeRanges(80_000), Ops: []*coordv1.Op{{}}},
	} {
		f, err := new(FrameParser).Parse(1, 1, in)
		if err != nil {
			t.Fatal(err)
		}
		ops, acks := 0, 0
		for f != nil {
			rest := f.Split()
			RestrictSelects(f, "etcd")
			if n := len(machine.AppendCommand(nil, f)); n > 512<<10 {
				t.Errorf("%s: a command has %d bytes", name, n)
			}
			ops, acks, f = ops+len(f.Ops), acks+len(f.Acked), rest
		}
		if ops != len(in.GetOps()) || acks != len(in.GetAcknowledged()) {
			t.Errorf("%s: the commands have %d ops and %d ranges", name, ops, acks)
		}
	}
}

func TestLimitOnCallsThatCannotBeSplit(t *testing.T) {
	for n, fits := range map[int]bool{20: true, 21: false} {
		op, _ := ParseWait(t.Context(), "select", &coordv1.SelectRequest{}, nil, appendArms(nil, largeSends(n))...)
		f := &machine.Frame{Ops: []machine.Op{op}}
		if err := CheckSelectSize("select", "raft", &op); err != nil {
			t.Error(err)
		}
		err := CheckSelectSize("select", "etcd", &op)
		if RestrictSelects(f, "etcd"); (err == nil) != fits || (f.Ops[0].Type == machine.OpWait) != fits {
			t.Errorf("a select of %d large sends: error %v, op type %d", n, err, f.Ops[0].Type)
		}
	}
	attach := &coordv1.Attach{SessionId: 1, Secret: make([]byte, SecretSize), Instance: 1, Epoch: 1, Wanted: largeRanges(90_000)}
	if _, err := ParseAttach(attach); err == nil {
		t.Error("an Attach that exceeds etcd's limit was accepted")
	}
}
