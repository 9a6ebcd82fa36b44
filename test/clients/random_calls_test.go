package clients_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// objectsPerKind is small enough for contention, and large enough that one lost release does not block every caller.
const objectsPerKind = 12

// callMix has the commands of the workload in their proportions. Receives outpace sends, so that some of them block.
var callMix = []string{
	"lock", "lock", "lock", "lock", "acquire", "acquire", "campaign",
	"put", "put", "send_all", "get", "get", "get", "get", "get", "get",
}

// callTimeouts are in seconds. The longest one takes more than one request (rule K8).
var callTimeouts = []float64{0, 0, 0, 0.01, 0.01, 0.1, 0.1, 0.1, 0.5, 4}

// A subject is a client under random faults. Its methods make calls and record them; they return an error only if a result
// is missing or cannot be explained by a network fault.
type subject struct {
	*driver
	network  *network
	history  *history
	calls    atomic.Int64  // an acquisition and its release count as one call
	outcomes tally[string] // such as "put unknown"
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func sharedName(i int) string { return fmt.Sprint("shared/", i) }

// randomCall makes a call on a shared object, and returns its final outcome.
func (s *subject) randomCall(random *rand.Rand, do string) (string, error) {
	command := object{"do": do, "name": sharedName(random.IntN(objectsPerKind)), "timeout": pick(random, callTimeouts...)}
	ending, duration := "release", seconds(0.02*random.Float64())
	switch do {
	case "put":
		return s.produce(command, 1)
	case "send_all":
		return s.produce(command, 2+random.IntN(2))
	case "acquire":
		command["limit"] = permits
		command["name"] = sharedName(random.IntN(objectsPerKind / 3))
	case "campaign":
		command["value"] = s.name
	case "get":
		ending = pick(random, "ack", "ack", "ack", "ack", "nack")
	}
	return s.hold(command, ending, func() error { return pause(s.ctx, duration) })
}

func (s *subject) nextID() string { return fmt.Sprint(s.name, " ", s.calls.Add(1)) }

// exchange sends a command and returns its result, which must have one of the allowed outcomes.
func (s *subject) exchange(command object, allowed ...string) (result, error) {
	if err := s.send(command); err != nil {
		return result{}, fmt.Errorf("send %s: %w", encode(command), err)
	}
	for {
		r, err := s.next(command["id"])
		switch {
		case err != nil:
			return r, fmt.Errorf("wait for the result of %s: %w", encode(command), err)
		case slices.Contains(allowed, r.outcome()):
			s.outcomes.add(fmt.Sprint(command["do"], " ", r.outcome()))
			return r, nil
		case r.outcome() != "cancelled": // the final result follows a cancellation
			return r, fmt.Errorf("%s returned %v, want one of %q", encode(command), r, allowed)
		}
	}
}

// produce runs a put or send_all command with n new elements.
func (s *subject) produce(command object, n int) (string, error) {
	id, elements := s.nextID(), make([]int, n)
	for i := range elements {
		elements[i] = int(s.history.lastElement.Add(1))
	}
	r, err := s.exchange(merge(command, object{"id": id, "value": elements[0], "values": elements}), "ok", "unknown", "unavailable")
	if err != nil {
		return "", err
	}
	for i, element := range elements {
		outcome := "not sent"
		switch {
		case command["do"] == "put", r.outcome() == "ok":
			outcome = r.outcome()
		case i < r.number("sent"):
			outcome = "ok"
		case i < r.number("sent")+r.number("unknown"):
			outcome = "unknown"
		}
		s.history.sends.add(sendRecord{id, element, outcome})
	}
	return r.outcome(), nil
}

// hold runs a command that acquires an object. If it succeeds, hold calls work and then sends the ending command.
func (s *subject) hold(command object, ending string, work func() error) (string, error) {
	h := holdRecord{id: s.nextID(), do: fmt.Sprint(command["do"]), name: fmt.Sprint(command["name"]), called: time.Now()}
	end := object{"do": ending, "id": h.id}
	r, err := s.exchange(merge(command, object{"id": h.id}), "held", "busy", "unavailable", "lost")
	if err != nil || r.outcome() != "held" {
		return r.outcome(), err
	}
	h.granted, h.token = r.at, r.token()
	if h.do == "get" {
		h.element = r.number("value")
	}
	if err := work(); err != nil {
		return "", err
	}

	asked := time.Now()
	if r, err = s.exchange(ask(h.id), "ok", "lost"); err != nil {
		return "", err
	}
	allowed := []string{"lost"} // a lost hold stays lost (rule K7)
	if r.outcome() == "ok" {
		h.confirmed, allowed = asked, append(allowed, "ok")
		if h.do == "get" {
			allowed = append(allowed, "unknown", "unavailable")
		}
	}
	r, err = s.exchange(end, allowed...)
	if ending == "ack" {
		h.ack = r.outcome()
	}
	s.history.holds.add(h)
	return r.outcome(), err
}

// repeatUntil repeats a call until it has the wanted outcome. Any single call may fail if the host stalls.
func (s *subject) repeatUntil(want, what string, call func() (string, error)) error {
	for began := time.Now(); time.Since(began) < stepTimeout; {
		if outcome, err := call(); err != nil || outcome == want {
			return err
		}
	}
	return fmt.Errorf("%s: %s did not return %q within %v", s.name, what, want, stepTimeout)
}
