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
)

// Limits for one AttachResponse. The outcome that reaches either limit is the last one in its frame.
const (
	MaxFrameOutcomes = 4096
	MaxFrameBytes    = 256 << 10
)

// Estimated sizes in bytes. They are used to limit both a stream's outbox and the messages that it
// sends.
const (
	OutcomeBytes    = 48
	SlotRangeBytes  = 24
	partyBytes      = 96
	entryBytes      = 32
	prefetchedBytes = 4
)

// An Outcome is a compact form of the machine.Event for a call's result. It omits the fields that
// only other events use, because an outbox may hold many outcomes.
type Outcome struct {
	Seq         core.Seq
	Token       core.Token
	Value       int64
	Description *machine.Description
	Entries     *machine.Entries
	Cycle       []machine.CycleWait
	Slots       []machine.SlotRange
	DeadLetter  *core.DeadLetter
	Batch       *[]core.Prefetched
	ExpiresIn   int64
	WaitedFor   string
	Data        string
	Arm         uint32
	Backlog     int32
	Code        core.Code
	Delegated   bool
}

// NewOutcome returns the outcome in an event.
func NewOutcome(e *machine.Event) Outcome {
	return Outcome{
		Seq: e.Seq, Code: e.Code, Token: e.Token,
		Arm: uint32(e.Arm), Value: e.Value, Description: e.Description, WaitedFor: e.WaitedFor,
		Data: e.Data, Entries: e.Entries, Cycle: e.Cycle, Delegated: e.Delegated,
		Slots: e.Slots, DeadLetter: e.DeadLetter, ExpiresIn: e.ExpiresIn, Batch: e.Batch, Backlog: e.Backlog,
	}
}

// HoldSeq returns the call's seq if the call was granted a hold, and 0 otherwise.
func (o *Outcome) HoldSeq() uint64 {
	if o.Code != core.Granted {
		return 0
	}
	return uint64(o.Seq)
}

// Size estimates the size of the outcome in bytes.
func (o *Outcome) Size() int {
	n := OutcomeBytes + len(o.Data) + len(o.Slots)*SlotRangeBytes + o.DeadLetter.Size()
	if o.Batch != nil {
		for _, e := range *o.Batch {
			n += len(e.Data) + prefetchedBytes
		}
	}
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

// EncodeOutcomes converts as many outcomes as fit in one frame, and returns the rest. It never
// reuses a message's memory, because gRPC may retain a message after sending it.
func EncodeOutcomes(batch []Outcome) (*coordv1.AttachResponse, []Outcome) {
	n, size := 0, 0
	for n < len(batch) && n < MaxFrameOutcomes && size < MaxFrameBytes {
		size += batch[n].Size()
		n++
	}
	outcomes := make([]*coordv1.Outcome, n)
	for i := range outcomes {
		from, to := &batch[i], new(coordv1.Outcome)
		outcomes[i] = to
		to.Seq, to.Code, to.Token = uint64(from.Seq), coordv1.Code(from.Code), uint64(from.Token)
		to.Arm, to.Value, to.Delegated, to.Backlog = from.Arm, from.Value, from.Delegated, from.Backlog
		if from.Description != nil {
			to.Description = EncodeDescription(from.Description)
		}
		to.WaitedFor, to.Data = Bytes(from.WaitedFor), Bytes(from.Data)
		if from.Slots != nil || from.DeadLetter != nil || from.ExpiresIn != 0 {
			to.Slots, to.DeadLetter, to.ExpiresIn = encodeSlotRanges(from.Slots), EncodeDeadLetter(from.DeadLetter), OptionalDuration(from.ExpiresIn)
		}
		if from.Batch != nil {
			to.Batch, to.Attempts = EncodePrefetched(*from.Batch)
		}
		for i := range from.Cycle {
			to.Cycle = append(to.Cycle, EncodeCycleWait(&from.Cycle[i]))
		}
		if from.Entries != nil {
			to.Entries = EncodeEntries(from.Entries)
		}
	}
	frame := &coordv1.AttachResponse_Outcomes{Outcomes: &coordv1.Outcomes{Outcomes: outcomes}}
	return &coordv1.AttachResponse{Frame: frame}, batch[n:]
}

// Bytes converts s to a byte slice. It returns nil for an empty string, so that the field takes no
// space in the message.
func Bytes(s string) []byte {
	if s == "" {
		return nil
	}
	return []byte(s)
}

// EncodeCycleWait converts one wait in a deadlock cycle.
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
		Prefetched:     d.Prefetched,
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

// traceID returns the trace id from a trace context in hexadecimal, or "".
func traceID(trace string) string {
	if len(trace) != traceSize {
		return ""
	}
	return hex.EncodeToString([]byte(trace[:16]))
}

// DecodeWho decodes a client description that was encoded by ParseTerms. It returns nil if another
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

// Duration converts nanoseconds to a protobuf duration.
func Duration(nanos int64) *durationpb.Duration { return durationpb.New(time.Duration(nanos)) }

// OptionalDuration is like Duration, but returns nil for 0.
func OptionalDuration(nanos int64) *durationpb.Duration {
	if nanos == 0 {
		return nil
	}
	return Duration(nanos)
}

// EncodeAttached builds the response to an Attach. If the session replaces another, the response
// includes all of the old session's results, because clients resolve their pending calls from the
// first message.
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

// fitReplaced shrinks an Attached response that is too large for clients. Responses get that large only
// before state machine version 4, or with tens of thousands of results.
//
// fitReplaced first omits the calls that had no effect. It also sets replaced_last_seq to 0, which tells clients that
// every omitted call had no effect. If the response is still too large, it strips some results down to their seq, and
// clients report those outcomes as unknown.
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

// ElementSize returns the encoded size of m as an element of a repeated field whose field number is
// below 16.
func ElementSize(m proto.Message) int { return 1 + protowire.SizeBytes(proto.Size(m)) }

// MaxAnswerBytes limits the size of each message that a server sends. gRPC clients accept 4 MiB by
// default; the margin leaves room for the enclosing fields.
const MaxAnswerBytes = 4<<20 - 1<<10

// NumFitting returns the length of the shortest prefix of items whose total size reaches the limit,
// or len(items) if there is none. The result is at least 1 unless items is empty.
func NumFitting[T any](items []T, limit int, size func(*T) int) int {
	for i, sum := 0, 0; i < len(items); i++ {
		if sum >= limit {
			return i
		}
		sum += size(&items[i])
	}
	return len(items)
}
