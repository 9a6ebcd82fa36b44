package machine_test

import (
	"fmt"
	"strings"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
)

// These functions parse and print what traces say about a channel's jobs.

func (w *parser) elementID() channel.ElementID {
	number, send, _ := strings.Cut(w.next(), "-")
	return channel.ElementID{Channel: uint64(w.number(number)), Send: uint64(w.number(send))}
}

func jobStateName(s channel.JobState) string {
	return [...]string{"not found", "running", "ready", "delayed", "set aside"}[s]
}

func (tr *trace) formatJobs(on core.Object) string {
	var b strings.Builder
	for j := range tr.machine.View(0).Jobs(on, channel.Cursor{}) {
		fmt.Fprintf(&b, "  %d-%d %q %s", j.ID.Channel, j.ID.Send, j.Value, jobStateName(j.State))
		if j.Worker != nil {
			fmt.Fprintf(&b, " on %s for %v", tr.name(j.Worker.Session), time.Duration(j.Worker.Age))
		}
		b.WriteString(nonzero(", due in %v", j.DueIn) + nonzero(", age %v", j.Age) + nonzero(", prio %d", j.Priority) + nonzero(", attempts %d", j.Attempts))
		if j.Failed {
			b.WriteString(", failed")
		}
		if j.Removed {
			b.WriteString(", removed")
		}
		b.WriteString(deadLetterText(j.Dead) + "\n")
	}
	if b.Len() == 0 {
		return "  none\n"
	}
	return b.String()
}

func (tr *trace) formatQueue(on core.Object) string {
	q := tr.machine.View(0).Queue(on)
	ago := func(what string, at int64) string {
		if at == 0 {
			return ""
		}
		return fmt.Sprintf("  %s %v ago\n", what, time.Duration(q.Now-at)*time.Millisecond)
	}
	return fmt.Sprintf("  %d ready", q.Ready) + nonzero(", %d running", q.Running) + nonzero(" for up to %v", time.Duration(q.LongestRunning)) +
		nonzero(", %d delayed", q.Delayed) + nonzero(", %d aside", q.SetAside) + nonzero(", %d failed", q.Failed) +
		nonzero(", %d dead letters", q.DeadLetters) + nonzero(", %d senders", q.Senders) + nonzero(", %d receivers", q.Receivers) +
		nonzero(", %d backing off", q.BackingOff) + "\n" +
		ago("oldest job became ready", q.Oldest) + ago("last job finished", q.Finished) + ago("stalled", q.Stalled) +
		ago(fmt.Sprintf("%s failed with %q", tr.name(q.LastFailure.Session), q.LastFailure.Reason), q.LastFailure.Time)
}

// nonzero formats a value, unless it is zero.
func nonzero[T comparable](format string, value T) string {
	if value == *new(T) {
		return ""
	}
	return fmt.Sprintf(format, value)
}
