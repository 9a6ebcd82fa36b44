package machine_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

const ms = int64(1e6)

// A history applies the same random entries to the machine and to the model, and compares them.
type history struct {
	tb             testing.TB
	intn           func(n int) int
	machine        *machine.Machine
	decoder        machine.CommandDecoder // reuses memory, which nothing in the machine may refer to
	model          *model.Model
	undecided      bool // the model can no longer follow the machine
	index          uint64
	clients        []*fakeClient
	callers        []*fakeCaller
	openingCallers []*fakeCaller  // by this entry, in the order of its commands
	reached        map[string]int // interesting states, for coverage
	onlyOldKinds   bool           // nothing but locks, semaphores and elections, so that these meet often

	old     *machine.Snapshot // kept alive, and re-hashed later
	oldHash uint64
	oldAge  int

	channelShare int   // one of this number of waits and ops is about channels; 0 is none
	focus        focus // 0 for none
	batches      bool  // some ops are bulk sends or set Arm.Notify

	afterEntry func(increment int64, commands []machine.Command) // or nil
}

// A fakeClient knows enough of a session to send plausible frames.
type fakeClient struct {
	id       core.SessionID
	secret   machine.Secret
	instance uint64
	epoch    uint64
	last     core.Seq
	ttl      int64
}

func newHistory(tb testing.TB, intn func(int) int, seen map[string]int) *history {
	return &history{
		tb: tb, intn: intn, machine: machine.New(), model: model.New(seen), reached: seen, onlyOldKinds: intn(2) == 0,
	}
}

func (h *history) run(entries int) {
	if h.channelShare = []int{2, 12}[h.intn(2)]; h.onlyOldKinds {
		h.channelShare = 0
	}
	h.apply(0, &machine.Bootstrap{Cluster: "c", Floor: core.Token(h.intn(1000))})
	h.apply(0, &machine.Upgrade{Version: oneOf[uint64](h, core.OldestServed, machine.Version, machine.Version)})
	for range entries {
		h.step()
	}
}

func (h *history) step() {
	if h.undecided {
		return
	}
	increment := int64(h.intn(200)) * ms
	switch h.intn(12) {
	case 0:
		increment = int64(h.intn(3000)) * ms
	case 1:
		if h.intn(4) == 0 {
			increment = int64(h.intn(70_000)) * ms
		}
	}
	var commands []machine.Command
	if h.intn(100) == 0 {
		commands = h.drawManyCalls()
	}
	if len(h.clients) > 0 && h.channelShare > 0 && h.intn(20) == 0 {
		commands = append(commands, h.drawChannelCrowd()...)
	}
	if len(h.clients) > 0 && !h.onlyOldKinds && h.intn(25) == 0 {
		commands = append(commands, h.drawCondScenario()...)
	}
	if len(h.clients) > 0 && h.focus == onSemaphores && h.intn(15) == 0 {
		commands = append(commands, h.drawGroupScenario())
	}
	if len(h.clients) > 0 && h.focus == onKeys && h.intn(60) == 0 {
		commands = append(commands, h.drawPlaceDeadlock())
	}
	if h.focus == onKeys && h.intn(4) == 0 {
		commands = append(commands, h.drawKeyCommand())
	}
	for range 1 + h.intn(3) {
		if c := h.drawCommand(); c != nil {
			commands = append(commands, c)
		}
	}
	if h.focus == onRevocations && h.intn(3) == 0 {
		commands = slices.Insert(commands, h.intn(len(commands)+1), h.drawRevokeHold())
	}
	if h.focus >= onJobs && h.intn(5) == 0 {
		commands = slices.Insert(commands, h.intn(len(commands)+1), h.drawJobCommand())
	}
	if h.focus != 0 && h.intn(30) == 0 {
		commands = slices.Insert(commands, h.intn(len(commands)+1), machine.Command(&machine.Upgrade{Version: machine.Version}))
	}
	if h.focus == onQuotas {
		commands = h.addQuotasAndIdleTimeouts(commands)
	}
	h.apply(increment, commands...)
	if h.focus == onKeys && !h.undecided && h.intn(50) == 1 {
		h.checkRefusals()
	}
}

// apply applies an entry to the machine and the model. It encodes and decodes the commands first,
// as the log does, and compares everything that comes out.
func (h *history) apply(increment int64, commands ...machine.Command) {
	h.tb.Helper()
	h.index++
	h.decoder.Reset()
	for i, c := range commands {
		b := machine.AppendCommand(nil, c)
		got, err := h.decoder.Decode(b)
		if err != nil {
			h.tb.Fatalf("decode an encoded command: %v", err)
		}
		if again := machine.AppendCommand(nil, got); !bytes.Equal(b, again) {
			h.tb.Fatalf("command %+v is encoded differently after decoding", c)
		}
		commands[i] = got
	}
	before := h.machine.Clock()
	results, events := h.machine.Apply(h.index, increment, commands)
	if h.machine.Clock() != before+core.Clock(increment) {
		h.tb.Fatalf("entry %d: the clock was %d, is %d after %d", h.index, before, h.machine.Clock(), increment)
	}
	h.compare(&model.Entry{Index: h.index, Increment: increment, Commands: commands, Results: results, Events: events})
	if err := h.machine.Check(); err != nil {
		h.tb.Fatalf("entry %d: %v", h.index, err)
	}
	h.updateClients(results, events)
	h.checkSnapshots()
	if h.afterEntry != nil {
		h.afterEntry(increment, commands)
	}
}

// compare applies an entry to the model, and compares the model with the machine.
func (h *history) compare(e *model.Entry) {
	h.tb.Helper()
	err := h.model.Check(h.machine, e)
	if errors.Is(err, model.ErrUndecided) {
		h.undecided = true
		return
	}
	if err == nil {
		err = h.model.CheckUsage(h.machine)
	}
	if err == nil && h.focus >= onJobs {
		err = h.model.CheckJobs(h.machine)
	}
	if err != nil {
		h.tb.Fatalf("entry %d: %v", h.index, err)
	}
}

// updateClients tells the fake clients about their sessions, and counts what the history has
// reached.
func (h *history) updateClients(results []any, events []machine.Event) {
	h.updateCallers(results)
	for _, e := range events {
		switch e.Type {
		case machine.EventAttached:
			if e.ReplacedLast > 0 {
				h.reached["replaced"]++
			}
			for _, c := range h.clients {
				if c.id == 0 && c.instance == e.Instance && c.epoch == e.Epoch {
					c.id = e.Session
					break
				}
			}
			h.reached["attached"]++
		case machine.EventEnded:
			if h.intn(8) > 0 { // the others continue as if they did not know
				h.clients = slices.DeleteFunc(h.clients, func(c *fakeClient) bool { return c.id == e.Session })
				h.callers = slices.DeleteFunc(h.callers, func(c *fakeCaller) bool { return c.id == e.Session })
			}
		case machine.EventRefused, machine.EventCut:
			h.reached[fmt.Sprintf("refusal %d", e.Refusal)]++
			h.resyncClient(e.Session)
		case machine.EventOutcome:
			h.reached[fmt.Sprintf("code %d", e.Code)]++
			if e.Arm > 0 {
				h.reached["later arm"]++
			}
		}
	}
	for _, c := range h.model.Calls {
		if c.DelayedUntil != 0 && c.Session.HasEnded {
			h.reached["lock-delay"]++
		}
		if c.State == model.Parked && len(c.Arms) > 1 && c.Commit == core.CommitAll {
			h.reached["parked LockAll"]++
		}
	}
	for _, l := range h.model.Semaphores {
		if l.Stored == 0 {
			h.reached["resized, any limit"]++
		}
	}
}

// updateCallers tells the fake callers about their sessions.
func (h *history) updateCallers(results []any) {
	for _, r := range results {
		switch r := r.(type) {
		case machine.OpenResult:
			c := h.openingCallers[0]
			h.openingCallers = h.openingCallers[1:]
			if c.id = r.Session; c.id != 0 {
				h.callers = append(h.callers, c)
			}
		case machine.CallResult:
			h.reached[fmt.Sprintf("call refused %d", r.Refusal)]++
		}
	}
	if len(h.callers) > 4 {
		h.callers = h.callers[1:]
	}
}

// resyncClient tells a client whose stream was cut the last seq and epoch of its session.
func (h *history) resyncClient(id core.SessionID) {
	s := h.model.Session(id)
	for _, c := range h.clients {
		if s != nil && c.id == id && c.instance == s.Instance {
			c.last, c.epoch = s.Last, s.Epoch
		}
	}
}

// checkSnapshots sometimes continues with a restored copy of the machine. It also keeps a snapshot
// for ten entries, and checks that it does not change.
func (h *history) checkSnapshots() {
	if h.old != nil {
		if h.oldAge++; h.oldAge == 10 {
			m := h.restore(h.old)
			if h.old.Hash() != h.oldHash || m.Hash() != h.oldHash {
				h.tb.Fatalf("entry %d: a snapshot changed within 10 entries", h.index)
			}
			h.old = nil
		}
	} else if h.intn(10) == 0 {
		h.old, h.oldHash, h.oldAge = h.machine.Snapshot(), h.machine.Hash(), 0
	}
	if h.intn(20) == 0 {
		m := h.restore(h.machine.Snapshot())
		if m.Hash() != h.machine.Hash() {
			h.tb.Fatalf("entry %d: the restored machine has another hash", h.index)
		}
		h.machine = m
		h.reached["restored"]++
	}
}

func (h *history) restore(s *machine.Snapshot) *machine.Machine {
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		h.tb.Fatalf("write: %v", err)
	}
	m, err := machine.Restore(&b)
	if err != nil {
		h.tb.Fatalf("entry %d: %v", h.index, err)
	}
	if err := m.Check(); err != nil {
		h.tb.Fatalf("entry %d: restored machine: %v", h.index, err)
	}
	return m
}
