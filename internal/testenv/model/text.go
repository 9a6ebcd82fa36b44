package model

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// These functions format the answers of the machine and of the model as text, so that they can be
// compared.

// isResult reports whether a line of the model is the result of a command and not an event.
func isResult(s string) bool {
	word, _, _ := strings.Cut(s, " ")
	return slices.Contains([]string{"renew", "revoke", "sessions", "opened", "called", "object", "list", "read", "removed", "restored"}, word)
}

func formatResult(c machine.Command, r any) (out []string) {
	switch c := c.(type) {
	case *machine.Renew:
		for i, a := range r.([]machine.Renewal) {
			out = append(out, fmt.Sprintf("renew %d %s", c.Sessions[i], [...]string{"", "ok", "over", "revoked"}[a]))
		}
	case *machine.Revoke:
		out = append(out, fmt.Sprintf("revoke %d %s", c.Session, map[core.Code]string{
			core.Done: "done", core.NotFound: "not found",
		}[r.(core.Code)]))
	case *machine.RevokeHold:
		out = append(out, fmt.Sprintf("revoke hold %+v", r))
	case *machine.RemoveJob:
		out = append(out, fmt.Sprintf("removed %d", r))
	case *machine.Sessions:
		out = append(out, fmt.Sprintf("sessions %+v", r))
	case *machine.Open:
		out = append(out, fmt.Sprintf("opened %+v", r))
	case *machine.Call:
		out = append(out, fmt.Sprintf("called %+v", r))
	case *machine.Describe:
		out = append(out, fmt.Sprintf("object %+v", rounded(*r.(*machine.Description))))
	case *machine.List:
		out = append(out, "list "+formatList(r.(machine.ObjectList)))
	case *machine.RestoreFinish:
		out = append(out, fmt.Sprintf("restored %+v", r))
	case *machine.Read:
		out = append(out, fmt.Sprintf("read %+v", r))
	}
	return out
}

// roundTokens rounds to billionths. The conversion drops the sign of a zero.
func roundTokens(tokens float64) float64 { return float64(int64(math.Round(tokens*1e9))) / 1e9 }

func rounded(d machine.Description) machine.Description {
	d.Tokens = roundTokens(d.Tokens)
	return d
}

// formatList formats a list of objects with their holders, which are pointers.
func formatList(l machine.ObjectList) string {
	var b strings.Builder
	fmt.Fprintf(&b, "index %d revision %d more %v", l.Index, l.Revision, l.More)
	for _, s := range l.Objects {
		holder := machine.Party{}
		if s.Holder != nil {
			holder = *s.Holder
		}
		s.Holder, s.Properties.Tokens = nil, roundTokens(s.Properties.Tokens)
		fmt.Fprintf(&b, " %+v %+v", s, holder)
	}
	return b.String()
}

func formatElements(e *machine.Event) string {
	return fmt.Sprintf("attempt %d of %q, dead %+v, batch %+v, backlog %d", e.Value, e.Data, e.DeadLetter, e.Batch, e.Backlog)
}

func entriesText(e *machine.Entries) string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf(" entries %+v", *e)
}

func timeLeftText(in int64) string {
	if in == 0 {
		return ""
	}
	return fmt.Sprint(" expires in ", in)
}

func lines(s []string) string {
	var b bytes.Buffer
	for _, l := range s {
		fmt.Fprintln(&b, "  ", l)
	}
	return b.String()
}

// FormatCommands formats commands, one per line.
func FormatCommands(commands []machine.Command) string {
	var b bytes.Buffer
	for _, c := range commands {
		fmt.Fprintf(&b, "  %T %+v\n", c, c)
	}
	return b.String()
}

func formatEvent(e machine.Event) string {
	switch e.Type {
	case machine.EventAttached:
		left := []string{}
		for _, o := range e.Replaced {
			left = append(left, fmt.Sprintf("%d:%d:%d:%d:%q", o.Seq, o.Code, o.Value, o.ArmIndex, o.Data))
		}
		return fmt.Sprintf("attached %d to %d/%d last %d replaced %d gone %v %v",
			e.Session, e.Instance, e.Epoch, e.Last, e.ReplacedLast, e.ReplacedGone, left)
	case machine.EventRefused:
		return fmt.Sprintf("refused %d/%d: %d", e.Instance, e.Epoch, e.Refusal)
	case machine.EventCut:
		return fmt.Sprintf("cut %d epoch %d: %d", e.Session, e.Epoch, e.Refusal)
	case machine.EventEnded:
		return fmt.Sprintf("ended %d revoked %v", e.Session, e.Refusal == machine.RefusedRevoked)
	default:
	}
	call := fmt.Sprintf("%d/%d %q", e.Session, e.Seq, e.Request)
	switch {
	case e.Code == core.Granted:
		return fmt.Sprintf("granted %s token %d delegated %v arm %d waited %q %s slots %v", call, e.Token, e.Delegated, e.Arm, e.WaitedFor,
			formatElements(&e), e.Slots)
	case e.Code == core.Deadlock && len(e.Cycle) > 0:
		return fmt.Sprintf("deadlock %s of %d", call, CycleLength(e.Cycle))
	case e.WaitedFor != "":
		return fmt.Sprintf("code %d of %s says that it waited for %q", e.Code, call, e.WaitedFor)
	case e.Description != nil:
		return fmt.Sprintf("outcome %s code %d arm %d: %+v", call, e.Code, e.Arm, rounded(*e.Description))
	}
	return fmt.Sprintf("outcome %s code %d value %d arm %d data %q", call, e.Code, e.Value, e.Arm, e.Data) + entriesText(e.Entries) + timeLeftText(e.ExpiresIn)
}

// CycleLength returns the number of waits in a cycle, including those that are left out.
func CycleLength(cycle []machine.CycleWait) int {
	n := len(cycle)
	for _, c := range cycle {
		n += c.Skipped
	}
	return n
}
