package world

import (
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/raftstore"
)

// invariantInterval is the number of log entries between two checks of the state machine's invariants.
const invariantInterval = 32

// A shadow is an additional state machine that applies each committed entry once. The machine is deterministic, so
// the shadow sees the same results as the nodes. It counts the commands, ops and result codes, and checks the
// machine's invariants.
type shadow struct {
	*record
	machine *machine.Machine
}

// apply applies the next entry, and returns the hash of the resulting state.
func (s *shadow) apply(index uint64, e raftstore.Entry) uint64 {
	commands := make([]machine.Command, len(e.Commands))
	for i, data := range e.Commands {
		commands[i], _ = machine.DecodeCommand(data) // a node has already decoded it
		s.countCommand(commands[i])
	}
	results, events := s.machine.Apply(index, int64(e.Increment), commands)
	s.oracle.Applied(e.Term, s.machine, commands, events)
	for _, result := range results {
		if code, ok := result.(core.Code); ok {
			s.countConstant(code)
		}
	}
	for i := range events {
		if events[i].Type == machine.EventOutcome {
			s.countConstant(events[i].Code)
		}
	}
	if index%invariantInterval == 0 {
		if err := s.machine.Check(); err != nil {
			s.failf("machine invariants", "After entry %d: %v", index, err)
		}
	}
	return s.machine.Hash()
}

func (s *shadow) countCommand(c machine.Command) {
	s.reach(situation(fmt.Sprintf("%T", c)))
	switch c := c.(type) {
	case *machine.Call:
		s.countOp(&c.Op)
	case *machine.Frame:
		for i := range c.Ops {
			s.countOp(&c.Ops[i])
		}
	}
}

func (s *shadow) countOp(op *machine.Op) {
	s.countConstant(op.Type)
	switch {
	case op.MapOp != nil:
		s.countConstant(op.MapOp.Verb)
	case op.KeyOp != nil:
		s.countConstant(op.KeyOp.Verb)
	case op.LimiterOp != nil:
		s.countConstant(op.LimiterOp.Verb)
	}
}

func (s *shadow) countConstant(c any) { s.reach(situation(fmt.Sprintf("%T(%[1]d)", c))) }
