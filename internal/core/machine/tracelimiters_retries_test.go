package machine_test

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// These functions parse and print what traces say about limiters, slots, retries and restores.

func (w *parser) rate(s string) core.Rate {
	w.t.Helper()
	perSecond, err := strconv.ParseFloat(s, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	return core.NewRate(perSecond)
}

// limiter parses NAME, which means the stored settings, or NAME/RATE/BURST.
func (w *parser) limiter() core.Arm {
	parts := strings.Split(w.next(), "/")
	a := core.Arm{On: core.Object{Kind: core.Limiter, Name: parts[0]}, Limit: core.AnyCapacity}
	if len(parts) == 3 {
		a.Rate, a.Limit = w.rate(parts[1]), w.number(parts[2])
	}
	return a
}

func (w *parser) limiterOp(verb string) machine.Op {
	a := w.limiter()
	l := &machine.LimiterOp{Rate: a.Rate, Burst: a.Limit}
	switch verb {
	case "reserve":
		l.Verb, l.Tokens = machine.LimiterReserve, w.number(w.next())
	case "adjust":
		l.Verb, l.Tokens = machine.LimiterAdjust, w.number(w.next())
	case "cancel":
		l.Verb, l.Reservation = machine.LimiterCancel, model.ReservationName(int(w.number(w.next())))
	case "set":
		l.Verb = machine.LimiterSet
		if s := w.option("rate", ""); s != "" {
			l.NewRate = new(w.rate(s))
		}
		if s := w.option("burst", ""); s != "" {
			l.NewBurst = new(w.number(s))
		}
	}
	return machine.Op{Type: machine.OpLimiter, On: a.On, LimiterOp: l}
}

func (w *parser) policy() *core.RetryPolicy {
	return &core.RetryPolicy{
		MaxAttempts: w.number(w.option("attempts", "0")), DeadLetter: w.option("dead", ""),
		Backoff: w.duration(w.option("backoff", "0s")), MaxBackoff: w.duration(w.option("max", "0s")),
	}
}

// restore continues with a new cluster, into which a backup of the present one is restored when its
// clock shows the given time.
func (tr *trace) restore(clock int64) string {
	backup := writeSnapshot(tr.t, tr.machine)
	tr.begin(tr.machine.Version())
	tr.apply(clock, nil)
	return tr.apply(0, restoreCommands(backup, machine.MaxPieceBytes))
}

// resultText formats the value and the data of an answer. Only times are multiples of 10 million, and
// only the names of reservations begin with a zero byte.
func resultText(value int64, data string) (text string) {
	switch {
	case value == 0:
	case value%(10*ms) == 0:
		text = fmt.Sprintf(" (%v)", time.Duration(value))
	default:
		text = fmt.Sprintf(" (%d)", value)
	}
	if len(data) == machine.ReservationSize && data[0] == 0 {
		return fmt.Sprintf("%s, reservation %d", text, binary.BigEndian.Uint64([]byte(data)))
	}
	return text + dataText(data)
}

func slotsText(slots []machine.SlotRange) string {
	var b strings.Builder
	for i, s := range slots {
		switch {
		case s.Arm > 0 && (i == 0 || s.Arm != slots[i-1].Arm):
			fmt.Fprintf(&b, ", slots of arm %d:", s.Arm)
		case i == 0:
			b.WriteString(", slots")
		}
		if fmt.Fprintf(&b, " %d", s.First); s.N > 1 {
			fmt.Fprintf(&b, "-%d", s.First+s.N-1)
		}
	}
	return b.String()
}

func deadLetterText(d *core.DeadLetter) string {
	if d == nil {
		return ""
	}
	return fmt.Sprintf(", given up by %s after attempt %d: %q", d.Channel, d.Attempts, d.Reason)
}

func expiryText(in int64) string {
	if in == 0 {
		return ""
	}
	return fmt.Sprintf(", expires in %v", time.Duration(in))
}

func limiterText(t core.Properties) string {
	text := fmt.Sprintf("rate %.6g, burst %d, %.6g tokens, %d reserved", t.Rate.PerSecond(), t.Limit, t.Tokens, t.Reserved)
	if t.Resized {
		text += ", set"
	}
	return text
}

// retryText formats the elements of a channel that cannot be received now, and its retry policy.
func retryText(t core.Properties) (text string) {
	if t.Delayed > 0 {
		text += fmt.Sprintf(", %d delayed", t.Delayed)
	}
	if t.Aside > 0 {
		text += fmt.Sprintf(", %d aside", t.Aside)
	}
	if p := t.Policy; p.DeadLetter != "" {
		text += fmt.Sprintf(", attempts=%d dead=%s", p.MaxAttempts, p.DeadLetter)
	}
	if p := t.Policy; p.Backoff > 0 {
		text += fmt.Sprintf(", backoff=%v max=%v", time.Duration(p.Backoff), time.Duration(p.MaxBackoff))
	}
	return text
}
