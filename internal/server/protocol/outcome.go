package protocol

import (
	"encoding/hex"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/multistream"
)

// Limits of one AttachResponse. A frame ends with the outcome that reaches one of them.
const (
	MaxFrameOutcomes = 4096
	MaxFrameBytes    = 256 << 10
)

// Estimated sizes in an outbox and in a message.
const (
	OutcomeBytes   = 48
	SlotRangeBytes = 24
	partyBytes     = 96
	entryBytes     = 32
)

// An Outcome is a machine.Event of a call without the fields that only other events have. It takes
// much less space, because an outbox may have many.
type Outcome struct {
	Seq         core.Seq
	Token       core.Token
	Value       int64
	Description *machine.Description
	Entries     *machine.Entries
	Cycle       []machine.CycleWait
	Slots       []machine.SlotRange
	DeadLetter  *core.DeadLetter
	ExpiresIn   int64
	WaitedFor   string
	Data        string
	Arm         uint32
	Code        core.Code
	Delegated   bool
}

// NewOutcome returns the outcome in an event.
func NewOutcome(e *machine.Event) Outcome {
	return Outcome{
		Seq: e.Seq, Code: e.Code, Token: e.Token,
		Arm: uint32(e.Arm), Value: e.Value, Description: e.Description, WaitedFor: e.WaitedFor,
		Data: e.Data, Entries: e.Entries, Cycle: e.Cycle, Delegated: e.Delegated,
		Slots: e.Slots, DeadLetter: e.DeadLetter, ExpiresIn: e.ExpiresIn,
	}
}

// HoldSeq returns the seq of the call if it has got a hold, and otherwise 0.
func (o *Outcome) HoldSeq() uint64 {
	if o.Code != core.Granted {
		return 0
	}
	return uint64(o.Seq)
}

// Size estimates the size of the outcome in bytes.
func (o *Outcome) Size() int {
	n := OutcomeBytes + len(o.Data) + len(o.Slots)*SlotRangeBytes + o.DeadLetter.Size()
	for i := range o.Cycle {
		n += partyBytes*(1+len(o.Cycle[i].Holds)) + len(o.Cycle[i].Metadata) + len(o.Cycle[i].Note)
	}
	if o.Entries != nil {
		for _, p := range o.Entries.Pairs {
			n += len(p.Key) + len(p.Value) + entryBytes
		}
	}
	if d := o.Description; d != nil {
		n += partiesSize(d.Holders) + partiesSize(d.Waiters) + len(d.On.Name) + len(d.Codec) + len(d.Policy.DeadLetter)
		for i := range d.DeadLetters {
			n += entryBytes + d.DeadLetters[i].Size()
		}
	}
	return n
}

func partiesSize(parties []machine.Party) int {
	n := 0
	for i := range parties {
		p := &parties[i]
		n += partyBytes + len(p.Metadata) + len(p.Note) + len(p.Value) + len(p.Group) + len(p.Slots)*SlotRangeBytes
	}
	return n
}

// EncodeOutcomes converts as many outcomes as one frame may have, and returns the rest. gRPC may
// keep a message after sending it, so its memory is never used again.
func EncodeOutcomes(batch []Outcome) (*coordv1.AttachResponse, []Outcome) {
	n, size := 0, 0
	for n < len(batch) && n < MaxFrameOutcomes && size < MaxFrameBytes {
		size += batch[n].Size()
		n++
	}
	frame := multistream.NewOutcomes(n)
	for i, to := range frame.Outcomes.GetOutcomes() {
		from := &batch[i]
		to.Seq, to.Code, to.Token = uint64(from.Seq), coordv1.Code(from.Code), uint64(from.Token)
		to.Arm, to.Value, to.Delegated = from.Arm, from.Value, from.Delegated
		if from.Description != nil {
			to.Description = EncodeDescription(from.Description)
		}
		to.WaitedFor, to.Data = Bytes(from.WaitedFor), Bytes(from.Data)
		if from.Slots != nil || from.DeadLetter != nil || from.ExpiresIn != 0 {
			to.Slots, to.DeadLetter, to.ExpiresIn = encodeSlotRanges(from.Slots), EncodeDeadLetter(from.DeadLetter), OptionalDuration(from.ExpiresIn)
		}
		for i := range from.Cycle {
			to.Cycle = append(to.Cycle, EncodeCycleWait(&from.Cycle[i]))
		}
		if from.Entries != nil {
			to.Entries = EncodeEntries(from.Entries)
		}
	}
	return &coordv1.AttachResponse{Frame: frame}, batch[n:]
}

// Bytes returns nil for an empty text, so that its field takes no space in the message.
func Bytes(s string) []byte {
	if s == "" {
		return nil
	}
	return []byte(s)
}

// EncodeCycleWait converts one wait of a deadlock.
func EncodeCycleWait(w *machine.CycleWait) *coordv1.CycleWait {
	out := &coordv1.CycleWait{
		SessionId: uint64(w.ID.Session), Who: DecodeWho(w.Metadata), Note: w.Note, Wants: EncodeRef(w.Wants), Skipped: int64(w.Skipped),
	}
	for _, r := range w.Holds {
		out.Holds = append(out.Holds, EncodeRef(r))
	}
	return out
}

// EncodeRef converts a reference to an object.
func EncodeRef(r machine.ObjectRef) *coordv1.Ref {
	return &coordv1.Ref{Kind: coordv1.Kind(r.On.Kind), Name: r.On.Name, Site: r.Site}
}

// EncodeEntries converts the entries of a map.
func EncodeEntries(e *machine.Entries) *coordv1.MapEntries {
	out := &coordv1.MapEntries{Revision: e.Revision, Entries: make([]*coordv1.MapEntry, len(e.Pairs))}
	for i, p := range e.Pairs {
		out.Entries[i] = &coordv1.MapEntry{Key: []byte(p.Key), Value: Bytes(p.Value), Revision: p.Revision}
	}
	return out
}

// EncodeDescription converts the description of an object.
func EncodeDescription(d *machine.Description) *coordv1.Description {
	out := &coordv1.Description{
		Kind:    coordv1.Kind(d.On.Kind),
		Name:    d.On.Name,
		Index:   d.Index,
		Holders: encodeParties(d.Holders),
		Waiters: encodeParties(d.Waiters),
		Waiting: d.Waiting,
		Limit:   d.Limit,
		Held:    d.Held,

		MoreHolders:    d.MoreHolders,
		Revision:       d.Revision,
		Unacknowledged: d.Unacked,
		Bytes:          d.Bytes,
		Codec:          d.Codec,
		State:          coordv1.ObjectState(d.State),
		Stored:         d.Stored,

		Bucket:      EncodeBucket(d.On.Kind, d.Stored, &d.Properties),
		Tokens:      d.Tokens,
		Reserved:    d.Reserved,
		RetryPolicy: encodeRetryPolicy(d.Policy),
		Delayed:     d.Delayed,
		SetAside:    d.Aside,
		DueIn:       OptionalDuration(d.DueIn),
	}
	for i := range d.DeadLetters {
		out.DeadLetters = append(out.DeadLetters, EncodeDeadLetter(&d.DeadLetters[i]))
	}
	return out
}

func encodeParties(in []machine.Party) []*coordv1.Party {
	out := make([]*coordv1.Party, len(in))
	for i := range in {
		out[i] = EncodeParty(&in[i])
	}
	return out
}

// EncodeParty converts a holder or a waiter.
func EncodeParty(p *machine.Party) *coordv1.Party {
	return &coordv1.Party{
		SessionId: uint64(p.Session),
		Who:       DecodeWho(p.Metadata),
		Note:      p.Note,
		Token:     uint64(p.Token),
		Shared:    p.Shared,
		Delegated: p.Delegated,
		Count:     p.N,
		For:       Duration(p.Age),
		Value:     p.Value,
		Priority:  p.Priority,
		Renewed:   Duration(p.SinceRenewal),
		Ttl:       Duration(p.TTL),
		TraceId:   traceID(p.Trace),
		Side:      coordv1.Side(p.Side),
		Delayed:   OptionalDuration(p.LockDelayLeft),
		Group:     p.Group,
		Slots:     encodeSlotRanges(p.Slots),
		Redis:     p.Key,
		Polling:   p.Place,
		Seq:       uint64(p.Seq),
		Revoked:   p.Revoked,
	}
}

// traceID returns the id in a trace context as hexadecimal text, or "".
func traceID(trace string) string {
	if len(trace) != traceSize {
		return ""
	}
	return hex.EncodeToString([]byte(trace[:16]))
}

// DecodeWho decodes the description of a client that ParseTerms encoded. It returns nil if another
// version of coordd encoded it differently.
func DecodeWho(who string) *coordv1.Who {
	if who == "" {
		return nil
	}
	out := new(coordv1.Who)
	if err := proto.Unmarshal([]byte(who), out); err != nil {
		return nil
	}
	return out
}

// Duration converts nanoseconds.
func Duration(nanos int64) *durationpb.Duration { return durationpb.New(time.Duration(nanos)) }

// OptionalDuration converts nanoseconds for a field that is not set if they are 0.
func OptionalDuration(nanos int64) *durationpb.Duration {
	if nanos == 0 {
		return nil
	}
	return Duration(nanos)
}

// EncodeAttached converts the answer to an Attach. If the session replaces another, the answer has
// all results of that one, because clients settle their calls by the first message.
func EncodeAttached(e *machine.Event, node string, version uint64) *coordv1.AttachResponse {
	out := &coordv1.Attached{
		SessionId:       uint64(e.Session),
		LastSeq:         uint64(e.Last),
		ReplacedLastSeq: uint64(e.ReplacedLast),
		Replaced:        make([]*coordv1.Outcome, 0, len(e.Replaced)),
		ReplacedGone:    e.ReplacedGone,
		Node:            node,
		Version:         version,
		Renews:          true,
	}
	for i := range e.Replaced {
		out.Replaced = append(out.Replaced, encodeReplaced(&e.Replaced[i]))
	}
	if proto.Size(out) > MaxAnswerBytes {
		fitReplaced(out, e.Replaced)
	}
	return &coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Attached{Attached: out}}
}

func encodeReplaced(o *machine.Outcome) *coordv1.Outcome {
	return &coordv1.Outcome{
		Seq:   uint64(o.Seq),
		Code:  coordv1.Code(o.Code),
		Arm:   uint32(o.ArmIndex),
		Value: o.Value,
		Data:  Bytes(o.Data),
	}
}

// fitReplaced makes an answer fit that is too large for clients. First it leaves out the calls
// without an effect: if replaced_last_seq is 0, clients assume this of all calls that are missing.
// If that is not enough, some results are sent without a code, and clients report their outcome as
// unknown. That happens only with versions of the machine below 4, or with tens of thousands of
// results.
func fitReplaced(out *coordv1.Attached, left []machine.Outcome) {
	out.ReplacedLastSeq, out.Replaced = 0, out.Replaced[:0]
	size := proto.Size(out)
	for i := range left {
		if left[i].Code != core.Over {
			out.Replaced = append(out.Replaced, &coordv1.Outcome{Seq: uint64(left[i].Seq)})
			size += ElementSize(out.Replaced[len(out.Replaced)-1])
		}
	}
	named := out.Replaced
	for i := range left {
		if left[i].Code == core.Over {
			continue
		}
		whole := encodeReplaced(&left[i])
		if more := ElementSize(whole) - ElementSize(named[0]); size+more <= MaxAnswerBytes {
			named[0] = whole
			size += more
		}
		named = named[1:]
	}
}

// ElementSize returns the size of m as an element of a repeated field with a number below 16.
func ElementSize(m proto.Message) int { return 1 + protowire.SizeBytes(proto.Size(m)) }

// MaxAnswerBytes limits each message that a server sends. gRPC clients accept 4 MiB by default; the
// difference is for what surrounds the measured part.
const MaxAnswerBytes = 4<<20 - 1<<10

// NumFitting returns how many of the first items together reach limit bytes. It is at least 1
// unless there are no items.
func NumFitting[T any](items []T, most int, size func(*T) int) int {
	for i, sum := 0, 0; i < len(items); i++ {
		if sum >= most {
			return i
		}
		sum += size(&items[i])
	}
	return len(items)
}
