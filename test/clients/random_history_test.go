package clients_test

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

// permits is the limit of every semaphore in a history.
const permits = 2

var (
	errExclusion   = errors.New("mutual exclusion is violated")
	errTokenOrder  = errors.New("a fencing token did not increase")
	errPermits     = errors.New("a semaphore exceeded its limit")
	errLostElement = errors.New("an element was lost")
	errDuplicated  = errors.New("an element was delivered again after its acknowledgement")
	errFailedSend  = errors.New("an element was delivered although it was not reported as sent or unknown")
)

// A holdRecord is what the test knows about one hold. The test takes each time either before it sends a command or after
// it receives a result, so a stall can hide a violation, but cannot cause a false one.
type holdRecord struct {
	id, do, name string // of the command
	token        uint64
	element      int       // for a delivery
	ack          string    // the outcome of its acknowledgement, if there was one
	called       time.Time // the hold was granted after this time
	granted      time.Time // the hold was granted before this time
	confirmed    time.Time // the client considered the hold valid after this time; zero if it never said so
}

func (h holdRecord) String() string {
	if h.granted.IsZero() {
		return "{" + h.id + "}"
	}
	const layout = "15:04:05.000000"
	return fmt.Sprintf("{%s: %s %s, token %d, element %d, ack %q, called %s, granted %s, confirmed %s}", h.id, h.do, h.name,
		h.token, h.element, h.ack, h.called.Format(layout), h.granted.Format(layout), h.confirmed.Format(layout))
}

// A sendRecord is the reported outcome for one element.
type sendRecord struct {
	id      string
	element int
	outcome string
}

// A history records what all clients have reported.
type history struct {
	lastElement atomic.Int64  // elements are unique across all queues
	queues      inbox[string] // those that may contain elements
	holds       inbox[holdRecord]
	sends       inbox[sendRecord]
}

// checkHolds returns a violation of mutual exclusion, token order or a semaphore's limit.
func checkHolds(holds []holdRecord) error {
	byObject := groupBy(holds, func(h holdRecord) string { return fmt.Sprint(h.do, " ", h.name, " ", h.element) })
	for _, group := range byObject {
		check := checkExclusive
		if group[0].do == "acquire" {
			check = checkPermits
		}
		if err := check(group); err != nil {
			return err
		}
	}
	return nil
}

// checkExclusive checks that the holds of one lock, election or element followed each other in the order of their tokens.
func checkExclusive(holds []holdRecord) error {
	slices.SortFunc(holds, func(a, b holdRecord) int { return cmp.Compare(b.token, a.token) })
	successor := holds[0] // the earliest grant among the higher tokens
	for i, h := range holds[1:] {
		switch {
		case h.token == holds[i].token:
			return fmt.Errorf("%w: %v and %v", errTokenOrder, holds[i], h)
		case h.called.After(successor.granted):
			return fmt.Errorf("%w: %v and then %v", errTokenOrder, successor, h)
		case h.confirmed.After(successor.granted):
			return fmt.Errorf("%w: %v and %v", errExclusion, h, successor)
		case h.granted.Before(successor.granted):
			successor = h
		}
	}
	return nil
}

func checkPermits(holds []holdRecord) error {
	slices.SortFunc(holds, func(a, b holdRecord) int { return a.granted.Compare(b.granted) })
	var valid []holdRecord
	for _, next := range holds {
		valid = slices.DeleteFunc(append(valid, next), func(h holdRecord) bool { return !h.confirmed.After(next.granted) })
		if len(valid) > permits {
			return fmt.Errorf("%w: %v", errPermits, valid)
		}
	}
	return nil
}

// checkElements compares the reported outcomes of sends and acknowledgements with the deliveries, and with the elements
// that remained in the queues. An unknown outcome may or may not have had an effect; every other outcome is binding.
func checkElements(sends []sendRecord, holds []holdRecord, remaining []int) error {
	deliveries := groupBy(holds, func(h holdRecord) int { return h.element })
	delete(deliveries, 0) // other kinds of hold
	for _, element := range remaining {
		deliveries[element] = append(deliveries[element], holdRecord{id: "final drain", element: element, token: math.MaxUint64, ack: "ok"})
	}
	var violations error // the first of each kind
	for _, send := range sends {
		got := deliveries[send.element]
		delete(deliveries, send.element)
		slices.SortFunc(got, func(a, b holdRecord) int { return cmp.Compare(a.token, b.token) })
		if err := checkElement(send.outcome, got); err != nil && !errors.Is(violations, err) {
			violations = errors.Join(violations, fmt.Errorf("%w: %+v has the deliveries %v", err, send, got))
		}
	}
	if len(deliveries) > 0 {
		return errors.Join(violations, fmt.Errorf("%w: %v", errFailedSend, deliveries))
	}
	return violations
}

func checkElement(sent string, deliveries []holdRecord) error {
	if len(deliveries) == 0 {
		if sent == "ok" {
			return errLostElement
		}
		return nil
	}
	earlier, last := deliveries[:len(deliveries)-1], deliveries[len(deliveries)-1]
	switch {
	case sent != "ok" && sent != "unknown":
		return errFailedSend
	case slices.ContainsFunc(earlier, func(h holdRecord) bool { return h.ack == "ok" }):
		return errDuplicated
	case last.ack != "ok" && last.ack != "unknown":
		return errLostElement
	}
	return nil
}

func groupBy[K comparable](holds []holdRecord, key func(holdRecord) K) map[K][]holdRecord {
	groups := map[K][]holdRecord{}
	for _, h := range holds {
		k := key(h)
		groups[k] = append(groups[k], h)
	}
	return groups
}

func TestCheckHolds(t *testing.T) {
	for _, tt := range []struct {
		name, do string
		holds    [][4]int64 // token, called, granted, confirmed
		want     error
	}{
		{"in turn", "lock", [][4]int64{{1, 1, 2, 3}, {2, 1, 4, 5}}, nil},
		{"lost hold reported late", "lock", [][4]int64{{1, 1, 9, 0}, {2, 1, 4, 5}}, nil},
		{"overlap", "lock", [][4]int64{{1, 1, 2, 5}, {2, 1, 4, 6}, {3, 1, 7, 8}}, errExclusion},
		{"overlap around a lost hold", "lock", [][4]int64{{1, 1, 2, 5}, {2, 1, 9, 0}, {3, 1, 4, 6}}, errExclusion},
		{"same token", "campaign", [][4]int64{{1, 1, 2, 3}, {1, 1, 4, 5}}, errTokenOrder},
		{"lower token", "campaign", [][4]int64{{2, 1, 2, 3}, {1, 4, 5, 6}}, errTokenOrder},
		{"at the limit", "acquire", [][4]int64{{0, 1, 2, 9}, {0, 1, 3, 4}, {0, 1, 5, 6}}, nil},
		{"over the limit", "acquire", [][4]int64{{0, 1, 2, 9}, {0, 1, 3, 7}, {0, 1, 5, 6}}, errPermits},
	} {
		var holds []holdRecord
		for _, h := range tt.holds {
			holds = append(holds, holdRecord{
				do: tt.do, token: uint64(h[0]), called: time.Unix(h[1], 0), granted: time.Unix(h[2], 0), confirmed: time.Unix(h[3], 0),
			})
		}
		if err := checkHolds(holds); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
}

func TestCheckElements(t *testing.T) {
	for _, tt := range []struct {
		sent      string
		acks      []string
		remaining []int
		want      error
	}{
		{"ok", []string{"", "lost", "unknown", "ok"}, nil, nil},
		{"ok", []string{"unknown"}, nil, nil},
		{"unknown", nil, nil, nil},
		{"unknown", nil, []int{7}, nil},
		{"unavailable", nil, nil, nil},
		{"ok", nil, nil, errLostElement},
		{"unknown", []string{"unknown", "lost"}, nil, errLostElement},
		{"ok", []string{"ok"}, []int{7}, errDuplicated},
		{"unknown", nil, []int{7, 7}, errDuplicated},
		{"unavailable", nil, []int{7}, errFailedSend},
		{"ok", nil, []int{7, 8}, errFailedSend},
	} {
		var holds []holdRecord
		for i, ack := range tt.acks {
			holds = append(holds, holdRecord{element: 7, token: uint64(i), ack: ack})
		}
		if err := checkElements([]sendRecord{{element: 7, outcome: tt.sent}}, holds, tt.remaining); !errors.Is(err, tt.want) {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}
