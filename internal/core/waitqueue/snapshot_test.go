package waitqueue_test

import (
	"bytes"
	"errors"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
)

// A hold keeps the options of its wait except the lineage.
func TestHeldOptions(t *testing.T) {
	l := &waitqueue.Lineage{Site: "a.go:1"}
	wait := waitqueue.Options{Delay: 5, Note: "note", Trace: "span", Lineage: l}
	if got := *waitqueue.NewOptions(wait).Held(); got != (waitqueue.Options{Delay: 5, Note: "note", Trace: "span"}) {
		t.Errorf("the hold keeps %+v", got)
	}
	if wait.Lineage != l {
		t.Error("the options of the wait have changed")
	}
	if got := waitqueue.NewOptions(waitqueue.Options{Lineage: l}).Held(); got != nil {
		t.Errorf("the hold of a wait that has only a lineage keeps %+v", got)
	}
	plain := waitqueue.NewOptions(waitqueue.Options{Note: "note"})
	if plain.Held() != plain || (*waitqueue.Options)(nil).Held() != nil {
		t.Error("options without a lineage are copied")
	}
}

// Records of waiters with and without a trace and a lineage can be read. Each waiter has one
// encoding.
func TestWaiterEncoding(t *testing.T) {
	lineage := &waitqueue.Lineage{Holds: []waitqueue.NamedHold{{ID: core.ID{Session: 1, Seq: 2}}}}
	arms := []core.Arm{{On: core.Object{Kind: 1, Name: "x"}, N: 1}}
	head := waitqueue.Waiter{Arms: arms, Ticket: 1}.Append(nil) // up to the note, which is empty
	for name, c := range map[string]struct {
		terms waitqueue.Options
		tail  []byte
		want  error
	}{
		"nothing":             {waitqueue.Options{}, nil, nil},
		"a trace":             {waitqueue.Options{Trace: "t"}, []byte{1, 't'}, nil},
		"a lineage":           {waitqueue.Options{Lineage: lineage}, []byte{0, 0, 1, 1, 2, 0}, nil},
		"both":                {waitqueue.Options{Trace: "t", Lineage: lineage}, []byte{1, 't', 0, 1, 1, 2, 0}, nil},
		"a site":              {waitqueue.Options{Lineage: &waitqueue.Lineage{Site: "s"}}, []byte{0, 1, 's', 0}, nil},
		"an empty trace":      {tail: []byte{0}, want: wire.ErrCorrupt},
		"an empty lineage":    {tail: []byte{0, 0, 0}, want: wire.ErrCorrupt},
		"a short lineage":     {tail: []byte{0, 0, 1, 1, 2}, want: wire.ErrCorrupt},
		"more than a lineage": {tail: []byte{0, 1, 's', 0, 0}, want: wire.ErrCorrupt},
	} {
		w := waitqueue.Waiter{Arms: arms, Ticket: 1, Options: waitqueue.NewOptions(c.terms)}
		record := append(bytes.Clone(head), c.tail...)
		queues := waitqueue.New()
		records := [][]byte{{1}, {1}, append(core.ID{Session: 9, Seq: 9}.Append(nil), record...)}
		err := queues.Restore(func() (*wire.Decoder, error) {
			d := wire.NewDecoder(records[0])
			records = records[1:]
			return d, nil
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: error is %v", name, err)
		}
		if c.want != nil {
			continue
		}
		if got := w.Append(nil); !bytes.Equal(got, record) {
			t.Errorf("%s is encoded as %x, should be %x", name, got, record)
		}
		got, _ := queues.Get(core.ID{Session: 9, Seq: 9})
		if again := got.Append(nil); !bytes.Equal(again, record) {
			t.Errorf("%s is decoded as %+v", name, got.Options.Get())
		}
	}
}
