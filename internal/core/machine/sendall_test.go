package machine_test

import (
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

func batchOp(name string, elements ...string) machine.Op {
	return machine.Op{Type: machine.OpSendAll, Batch: &machine.Batch{Channel: name, Capacity: core.MaxCapacity, Elements: elements}}
}

func batchAndNotifyCommands() []machine.Command {
	return []machine.Command{&machine.Frame{Session: 5, Epoch: 3, Ops: []machine.Op{
		{Seq: 6, Type: machine.OpSendAll, Batch: &machine.Batch{
			Channel: "q", Capacity: core.AnyCapacity, Codec: "json", Priority: -2, After: minute, Elements: []string{"a", "", "bc"},
		}},
		waitOn(core.Arm{On: object(core.Lock, "x"), N: 1, Notify: true}),
	}}}
}

func TestSendAllSendsOnlyAPrefix(t *testing.T) {
	b, large := newBuilder(t, machine.Version), strings.Repeat("x", core.MaxElement)
	s := b.session()
	for _, test := range []struct {
		name          string
		elements      []string
		code          core.Code
		value, stored int64
	}{
		{"oversized element", []string{"a", large + "x", "b"}, core.Done, 1, 1},
		{"oversized first element", []string{large + "x", "a"}, core.Invalid, core.MaxElement, 0},
		{"most bytes", slices.Repeat([]string{large}, 4), core.Done, 4, 4},
		{"too many bytes", []string{large, large, large, large, "a"}, core.Invalid, core.MaxBatchBytes, 0},
		{"most elements", make([]string, 1_024), core.Done, 1_024, 1_024},
		{"too many elements", make([]string, 1_025), core.Invalid, core.MaxBatch, 0},
	} {
		e := b.frame(s, batchOp(test.name, test.elements...))[0]
		if stored := b.machine.Traits(chanOf(test.name)).Held; e.Code != test.code || e.Value != test.value || stored != test.stored {
			t.Errorf("%s: got code %d, value %d and %d elements, want %d, %d and %d", test.name, e.Code, e.Value, stored, test.code, test.value, test.stored)
		}
	}
}
