package core

import (
	"coordd.dev/internal/core/wire"
)

const maxUint = 1<<64 - 1

// Append appends the encoding of the ID.
func (a ID) Append(b []byte) []byte {
	return wire.AppendUint(wire.AppendUint(b, a.Session), a.Seq)
}

// DecodeID decodes an ID.
func DecodeID(d *wire.Decoder) ID {
	return ID{SessionID(d.Uint(maxUint)), Seq(d.Uint(maxUint))}
}

// Append appends the encoding of the object.
func (a Object) Append(b []byte) []byte {
	return wire.AppendString(wire.AppendUint(b, a.Kind), a.Name)
}

// DecodeObject decodes an object. It accepts any kind and name.
func DecodeObject(d *wire.Decoder) Object {
	return Object{Kind(d.Uint(255)), d.String()}
}

// AppendArms appends the encoding of a list of arms.
func AppendArms(b []byte, arms []Arm) []byte {
	b = wire.AppendUint(b, uint64(len(arms)))
	for _, a := range arms {
		b = a.On.Append(b)
		b = wire.AppendUint(b, a.flags())
		b = wire.AppendInt(b, a.N)
		b = wire.AppendInt(b, a.Limit)
		if a.Value != "" {
			b = wire.AppendString(b, a.Value)
		}
		if a.Codec != "" {
			b = wire.AppendString(b, a.Codec)
		}
		if a.Rate != 0 || a.After != 0 {
			b = wire.AppendInt(wire.AppendUint(b, a.Rate), a.After)
		}
		if a.Prefetch != 0 {
			b = wire.AppendUint(b, a.Prefetch)
		}
	}
	return b
}

// The flags of an encoded arm.
const (
	flagShared = 1 << iota
	flagValue  // a value follows
	flagSend
	flagRecv
	flagAck
	flagCodec // a codec follows
	flagDelegated
	flagTimed // a rate and a delay follow
	flagNotify
	flagFresh
	flagPrefetch // a count follows
	allFlags     = 1<<iota - 1
)

func (a Arm) flags() (f uint16) {
	if a.Shared {
		f |= flagShared
	}
	if a.Value != "" {
		f |= flagValue
	}
	switch a.Side {
	case SideSend:
		f |= flagSend
	case SideRecv:
		f |= flagRecv
	case SideNone:
	}
	if a.Ack {
		f |= flagAck
	}
	if a.Codec != "" {
		f |= flagCodec
	}
	if a.Notify {
		f |= flagNotify
	}
	if a.Fresh {
		f |= flagFresh
	}
	if a.Prefetch != 0 {
		f |= flagPrefetch
	}
	if a.Delegated {
		f |= flagDelegated
	}
	if a.Rate != 0 || a.After != 0 {
		f |= flagTimed
	}
	return f
}

func decodeArm(d *wire.Decoder) Arm {
	a := Arm{On: DecodeObject(d)}
	f := d.Uint(allFlags)
	a.Shared, a.Ack, a.Delegated, a.Notify = f&flagShared != 0, f&flagAck != 0, f&flagDelegated != 0, f&flagNotify != 0
	a.Fresh = f&flagFresh != 0
	switch f & (flagSend | flagRecv) {
	case flagSend:
		a.Side = SideSend
	case flagRecv:
		a.Side = SideRecv
	case flagSend | flagRecv:
		d.Fail("an arm on two sides")
	}
	a.N, a.Limit = d.Int(), d.Int()
	if f&flagValue != 0 {
		a.Value = d.Text()
	}
	if f&flagCodec != 0 {
		a.Codec = d.Text()
	}
	if f&flagTimed != 0 {
		if a.Rate, a.After = Rate(d.Uint(maxUint)), d.Int(); a.Rate == 0 && a.After == 0 {
			d.Fail("an arm without the rate or delay that it announces")
		}
	}
	if f&flagPrefetch != 0 {
		if a.Prefetch = uint16(d.Uint(1<<16 - 1)); a.Prefetch == 0 {
			d.Fail("an arm without the count that it announces")
		}
	}
	return a
}

// DecodeArms decodes a list of arms.
func DecodeArms(d *wire.Decoder) []Arm {
	n := d.Len()
	if n == 0 {
		return nil
	}
	arms := make([]Arm, 0, min(n, 64))
	for i := 0; i < n && !d.Failed(); i++ {
		arms = append(arms, decodeArm(d))
	}
	return arms
}

// Append appends the encoding of the policy.
func (p RetryPolicy) Append(b []byte) []byte {
	b = wire.AppendInt(wire.AppendInt(wire.AppendInt(b, p.MaxAttempts), p.Backoff), p.MaxBackoff)
	return wire.AppendString(b, p.DeadLetter)
}

// DecodeRetryPolicy decodes a policy.
func DecodeRetryPolicy(d *wire.Decoder) RetryPolicy {
	return RetryPolicy{MaxAttempts: d.Int(), Backoff: d.Int(), MaxBackoff: d.Int(), DeadLetter: d.String()}
}
