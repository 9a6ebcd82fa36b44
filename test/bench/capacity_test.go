package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

func TestParseFill(t *testing.T) {
	steps, err := parseFill("payloads+clients=1000")
	testenv.Must(t, err)
	if len(steps) != 2 || steps[0].kind != "payloads" || steps[0].amount != 0 || steps[1].kind != "clients" || steps[1].amount != 1000 {
		t.Errorf("got %+v", steps)
	}
	for _, fill := range []string{"", "locks", "payloads+", "reads=", "reads=0", "reads=many"} {
		if _, err := parseFill(fill); err == nil {
			t.Errorf("parseFill(%q) succeeded", fill)
		}
	}
}

func TestFillStep(t *testing.T) {
	const room = 10
	rejected, broken := fmt.Errorf("send: %w", client.ErrLimit), errors.New("broken")
	for name, c := range map[string]struct {
		amount, wantAdded int64
		whenFull, wantErr error
	}{
		"until rejected":      {0, room, rejected, nil},
		"amount fits":         {7, 7, rejected, nil},
		"amount does not fit": {room + 1, room, rejected, rejected},
		"another error":       {0, room, broken, broken},
	} {
		var calls atomic.Int64
		s := &fillStep{kind: name, amount: c.amount, filler: filler{workers: 3, add: func(*fillRun, context.Context) error {
			if calls.Add(1) > room {
				return c.whenFull
			}
			return nil
		}}}
		err := s.run(t.Context(), &fillRun{teamsRun: teamsRun{bench: new(bench)}})
		if added := s.added.Load(); !errors.Is(err, c.wantErr) || added != c.wantAdded {
			t.Errorf("%s: added %d with error %v, want %d and %v", name, added, err, c.wantAdded, c.wantErr)
		}
	}
}
