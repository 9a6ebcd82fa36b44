package multistream

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// UnmarshalRequest decodes a message. It does not retain b.
func UnmarshalRequest(b []byte, m *coordv1.AttachRequest) error {
	if ops := decodeOps(b); ops != nil {
		m.Reset()
		m.Frame = ops
		return nil
	}
	return proto.Unmarshal(b, m)
}

// decodeOps is the fast path of UnmarshalRequest. It returns nil if the protobuf library must decode the message.
func decodeOps(b []byte) *coordv1.AttachRequest_Ops {
	elements := reader{rest: onlyField(b, requestOps)}
	m := new(struct { // allocate the three values together
		frame coordv1.AttachRequest_Ops
		ops   coordv1.Ops
		first [1]*coordv1.Op
	})
	m.frame.Ops, m.ops.Ops = &m.ops, m.first[:0]
	for elements.more() {
		if elements.key() != opsOps {
			return nil
		}
		op := decodeOp(elements.bytes())
		if op == nil {
			return nil
		}
		m.ops.Ops = append(m.ops.Ops, op)
	}
	if elements.failed || len(m.ops.Ops) == 0 {
		return nil
	}
	return &m.frame
}

func decodeOp(b []byte) *coordv1.Op {
	r := reader{rest: b}
	seq, key := uint64(0), r.key()
	if key == opSeq {
		seq, key = r.uint(), r.key()
	}
	switch body := (reader{rest: r.bytes()}); {
	case r.failed || len(r.rest) > 0:
		return nil
	case key == opEnd:
		return decodeEnd(body, seq)
	case key == opWait:
		return decodeWait(body, seq)
	}
	return nil
}

func decodeEnd(r reader, seq uint64) *coordv1.Op {
	m := new(struct {
		op   coordv1.Op
		body coordv1.Op_End
		end  coordv1.End
	})
	m.op.Seq, m.op.Op, m.body.End = seq, &m.body, &m.end
	for r.more() {
		switch r.key() {
		case endTarget:
			m.end.Target = r.uint()
		case endUnused:
			m.end.Unused = r.uint() != 0
		default:
			return nil
		}
	}
	if r.failed {
		return nil
	}
	return &m.op
}

func decodeWait(r reader, seq uint64) *coordv1.Op {
	m := new(struct {
		op   coordv1.Op
		body coordv1.Op_Wait
		wait coordv1.Wait
		arms [1]*coordv1.Arm
		arm  coordv1.Arm
	})
	m.op.Seq, m.op.Op, m.body.Wait = seq, &m.body, &m.wait
	for r.more() {
		switch r.key() {
		case waitArms:
			if m.arms[0] != nil || !decodeArm(reader{rest: r.bytes()}, &m.arm) {
				return nil
			}
			m.arms[0] = &m.arm
			m.wait.Arms = m.arms[:]
		case waitCommit:
			m.wait.Commit = coordv1.Commit(r.uint())
		case waitTry:
			m.wait.Try = r.uint() != 0
		default:
			return nil
		}
	}
	if r.failed {
		return nil
	}
	return &m.op
}

func decodeArm(r reader, arm *coordv1.Arm) bool {
	for r.more() {
		switch r.key() {
		case armKind:
			arm.Kind = coordv1.Kind(r.uint())
		case armName:
			name := r.bytes()
			if !utf8.Valid(name) {
				return false
			}
			arm.Name = string(name)
		case armShared:
			arm.Shared = r.uint() != 0
		case armDelegated:
			arm.Delegated = r.uint() != 0
		default:
			return false
		}
	}
	return !r.failed
}

// UnmarshalResponse decodes a message. It does not retain b.
func UnmarshalResponse(b []byte, m *coordv1.AttachResponse) error {
	if outcomes := decodeOutcomes(b); outcomes != nil {
		m.Reset()
		m.Frame = outcomes
		return nil
	}
	return proto.Unmarshal(b, m)
}

// decodeOutcomes is the fast path of UnmarshalResponse. It returns nil if the protobuf library must decode the
// message.
func decodeOutcomes(b []byte) *coordv1.AttachResponse_Outcomes {
	elements, n := reader{rest: onlyField(b, responseOutcomes)}, 0
	for count := elements; count.more(); n++ {
		if count.key() != outcomesOutcomes {
			return nil
		}
		count.bytes()
	}
	if n == 0 {
		return nil
	}
	frame := NewOutcomes(n)
	for _, o := range frame.Outcomes.GetOutcomes() {
		elements.key()
		if !decodeOutcome(reader{rest: elements.bytes()}, o) {
			return nil
		}
	}
	if elements.failed {
		return nil
	}
	return frame
}

// NewOutcomes returns a frame with n empty outcomes. The common case of one outcome needs only one allocation.
func NewOutcomes(n int) *coordv1.AttachResponse_Outcomes {
	if n == 1 {
		m := new(struct {
			frame    coordv1.AttachResponse_Outcomes
			outcomes coordv1.Outcomes
			list     [1]*coordv1.Outcome
			outcome  coordv1.Outcome
		})
		m.frame.Outcomes, m.outcomes.Outcomes, m.list[0] = &m.outcomes, m.list[:], &m.outcome
		return &m.frame
	}
	slab, list := make([]coordv1.Outcome, n), make([]*coordv1.Outcome, n)
	for i := range slab {
		list[i] = &slab[i]
	}
	return &coordv1.AttachResponse_Outcomes{Outcomes: &coordv1.Outcomes{Outcomes: list}}
}

func decodeOutcome(r reader, o *coordv1.Outcome) bool {
	for r.more() {
		switch r.key() {
		case outcomeSeq:
			o.Seq = r.uint()
		case outcomeCode:
			o.Code = coordv1.Code(r.uint())
		case outcomeToken:
			o.Token = r.uint()
		case outcomeArm:
			o.Arm = uint32(r.uint())
		case outcomeValue:
			o.Value = int64(r.uint())
		case outcomeDelegated:
			o.Delegated = r.uint() != 0
		default:
			return false
		}
	}
	return !r.failed
}

// onlyField returns the content of the field with this key, or nil if the message has any other field.
func onlyField(b []byte, key uint64) []byte {
	r := reader{rest: b}
	if r.key() != key {
		return nil
	}
	content := r.bytes()
	if len(r.rest) > 0 {
		return nil
	}
	return content
}

// A reader reads the fields of a message. If the message is malformed, it sets failed and returns zero values.
type reader struct {
	rest   []byte
	failed bool
}

// more reports whether there is another field.
func (r *reader) more() bool { return len(r.rest) > 0 && !r.failed }

// key returns the key of the next field, whose value the caller reads next.
func (r *reader) key() uint64 { return r.uint() }

func (r *reader) uint() uint64 {
	v, n := protowire.ConsumeVarint(r.rest)
	r.advance(n)
	return v
}

func (r *reader) bytes() []byte {
	v, n := protowire.ConsumeBytes(r.rest)
	r.advance(n)
	return v
}

// advance skips n bytes. A negative n is an error code from package protowire.
func (r *reader) advance(n int) {
	if n < 0 {
		r.failed = true
		return
	}
	r.rest = r.rest[n:]
}
