package protocol

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/lock"
)

// Outcomes are split into frames by their number and their size.
func TestEncodeOutcomes(t *testing.T) {
	party := machine.Party{Note: strings.Repeat("n", 1000)}
	large := &machine.Description{Holders: []machine.Party{party, party}}
	for name, test := range map[string]struct {
		batch []Outcome
		want  []int
	}{
		"one":   {make([]Outcome, 1), []int{1}},
		"many":  {make([]Outcome, 2*MaxFrameOutcomes+1), []int{MaxFrameOutcomes, MaxFrameOutcomes, 1}},
		"large": {largeBatch(300, large), []int{118, 118, 64}},
	} {
		var got []int
		for batch := test.batch; len(batch) > 0; {
			var frame *coordv1.AttachResponse
			frame, batch = EncodeOutcomes(batch)
			got = append(got, len(frame.GetOutcomes().GetOutcomes()))
			if size := proto.Size(frame); size > 2*MaxFrameBytes {
				t.Errorf("%s: a frame has %d bytes", name, size)
			}
		}
		if diff := cmp.Diff(test.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func largeBatch(n int, d *machine.Description) []Outcome {
	batch := make([]Outcome, n)
	for i := range batch {
		batch[i].Description = d
	}
	return batch
}

// Frames and outboxes are limited by the estimate, so it has to count slots and dead letters.
func TestSizeOfOutcomes(t *testing.T) {
	slots := slices.Repeat([]machine.SlotRange{{Arm: 1000, SlotRange: lock.SlotRange{First: lock.MaxPermits, N: 1}}}, core.MaxSlots)
	letter := core.DeadLetter{Channel: strings.Repeat("c", core.MaxName), Reason: strings.Repeat("r", core.MaxReason)}
	for i, o := range []Outcome{
		{Slots: slots},
		{DeadLetter: &letter},
		{Description: &machine.Description{Holders: []machine.Party{{Slots: slots}}}},
		{Description: &machine.Description{Waiters: []machine.Party{{Group: letter.Channel}}}},
		{Description: &machine.Description{DeadLetters: []core.DeadLetter{letter, letter}}},
	} {
		frame, _ := EncodeOutcomes([]Outcome{o})
		if size := proto.Size(frame); size > o.Size() || size < o.Size()/2 {
			t.Errorf("outcome %d has %d bytes, and the estimate is %d", i, size, o.Size())
		}
	}
}
