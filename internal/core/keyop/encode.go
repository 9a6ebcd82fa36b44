package keyop

import (
	"math"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

const (
	maxUint = 1<<64 - 1

	// usualSize is the size of a stack-allocated encoding buffer. It is large enough for most ops and results.
	usualSize = 256
)

// Encode returns the encoding of the op.
func (op *Op) Encode() []byte { return slices.Clone(op.Append(make([]byte, 0, usualSize))) }

// Append appends the encoding of the op.
func (op *Op) Append(b []byte) []byte {
	b = wire.AppendUint(wire.AppendUint(b, op.Verb), uint64(len(op.Names)))
	for _, name := range op.Names {
		b = wire.AppendString(b, name)
	}
	b = wire.AppendString(wire.AppendUint(b, op.Match), op.Compare)
	b = wire.AppendBool(wire.AppendString(b, op.Value), op.SetValue)
	b = wire.AppendUint(wire.AppendInt(b, op.TTL), op.If)
	b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, op.All), op.Reveal), op.Queue)
	b = wire.AppendUint(b, uint64(len(op.Sessions)))
	for _, s := range op.Sessions {
		b = wire.AppendUint(b, s)
	}
	return wire.AppendString(wire.AppendString(wire.AppendString(b, op.Owner), op.Client), op.Metadata)
}

// DecodeOp decodes an op, which need not be valid.
func DecodeOp(d *wire.Decoder) *Op { return decodeOp(d, math.MaxInt) }

// DecodeClippedOp is like DecodeOp, but keeps only as much of an overlong list as it takes for the op to stay invalid.
func DecodeClippedOp(d *wire.Decoder) *Op { return decodeOp(d, MaxKeys+1) }

// decodeOp decodes an op, and keeps at most keep elements of each list.
func decodeOp(d *wire.Decoder, keep int) *Op {
	op := &Op{Verb: Verb(d.Uint(255))}
	for n := d.Len(); n > 0 && !d.Failed(); n-- {
		if name := d.String(); len(op.Names) < keep {
			op.Names = append(op.Names, name)
		}
	}
	op.Match, op.Compare = Match(d.Uint(255)), d.String()
	op.Value, op.SetValue = d.String(), d.Bool()
	op.TTL, op.If = time.Duration(d.Int()), Condition(d.Uint(255))
	op.All, op.Reveal, op.Queue = d.Bool(), d.Bool(), d.Bool()
	for n := d.Len(); n > 0 && !d.Failed(); n-- {
		if id := core.SessionID(d.Uint(maxUint)); len(op.Sessions) < keep {
			op.Sessions = append(op.Sessions, id)
		}
	}
	op.Owner, op.Client, op.Metadata = d.String(), d.String(), d.String()
	return op
}

// Encode returns the encoding of the result.
func (r Result) Encode() string { return string(r.Append(make([]byte, 0, usualSize))) }

// Append appends the encoding of the result.
func (r Result) Append(b []byte) []byte {
	b = wire.AppendUint(wire.AppendUint(b, r.Status), uint64(len(r.Keys)))
	for i := range r.Keys {
		k := &r.Keys[i]
		b = wire.AppendUint(wire.AppendBool(wire.AppendBool(b, k.Applied), k.Created), k.Holder)
		b = wire.AppendInt(wire.AppendUint(wire.AppendUint(b, k.Session), k.Token), k.Remaining)
		b = wire.AppendString(wire.AppendString(wire.AppendString(b, k.Value), k.Metadata), k.Twin)
	}
	if r.Status >= OverQuota {
		b = wire.AppendOptional(b, r.Limit)
	}
	return b
}

// DecodeResult decodes a result.
func DecodeResult(d *wire.Decoder) Result {
	r := Result{Status: Status(d.Uint(255))}
	for n := d.Uint(MaxKeys); n > 0 && !d.Failed(); n-- {
		r.Keys = append(r.Keys, Key{
			Applied: d.Bool(), Created: d.Bool(), Holder: Holder(d.Uint(255)),
			Session: core.SessionID(d.Uint(maxUint)), Token: core.Token(d.Uint(maxUint)), Remaining: time.Duration(d.Int()),
			Value: d.String(), Metadata: d.String(), Twin: d.String(),
		})
	}
	if r.Status >= OverQuota {
		r.Limit = d.Optional()
	}
	return r
}
