package machine_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of what version 12 changes for sessions without a stream (rules A6 and B6). Histories are too small
// to reach the limit on used IDs.

// effectOf describes the parts of a call that a retry must repeat.
func effectOf(c *machine.Call) string {
	op, arms := c.Op, slices.Clone(c.Op.Wait.Arms)
	for i := range arms {
		a := &arms[i]
		a.Delegated, a.Notify, a.Limit, a.Rate, a.After, a.Codec = false, false, 0, 0, 0, ""
	}
	all := len(arms) > 1 && op.Wait.Commit == core.CommitAll
	op.Wait, op.Keep, op.IdleTimeout, op.OverLimit, op.OmitReason = machine.Wait{}, 0, 0, false, false
	if op.Batch != nil {
		op.Batch = &machine.Batch{Channel: op.Batch.Channel, Elements: op.Batch.Elements}
	}
	text, err := json.Marshal(op) // follows the pointers
	return fmt.Sprintf("%q %s %v %#v %v", c.Target, text, err, arms, all)
}

// rememberID refuses a forgotten ID for one TTL from now, along with the remembered IDs that are consecutive with it.
func (m *model) rememberID(s *modelSession, id string) {
	if m.version < 12 {
		return
	}
	until := m.clock + s.ttl
	s.usedUntil[id] = until
	stem := strings.TrimRight(id, "0123456789")
	n, _ := strconv.Atoi(id[len(stem):])
	for _, step := range []int{-1, 1} {
		for k := n + step; n > 0 && k > 0 && s.usedUntil[fmt.Sprint(stem, k)] != 0; k += step {
			s.usedUntil[fmt.Sprint(stem, k)] = until
		}
	}
}

func (m *model) expireUsedIDs() {
	for _, s := range m.sessions {
		maps.DeleteFunc(s.usedUntil, func(_ string, until int64) bool { return until < m.clock })
	}
}

// markRevoked revokes a session. If it has no stream, its calls stop waiting for holds.
func (m *model) markRevoked(s *modelSession) {
	s.revoked = true
	for seq := core.Seq(1); m.version >= 12 && s.unary && seq <= s.last; seq++ {
		if c := m.call(s, seq); c != nil && c.state == parked && acquires(c.arms) {
			m.reached["wait of a revoked session"]++
			m.cancelWait(c, "a revocation")
			m.answer(s, seq, core.Over, core.SessionRevoked)
		}
	}
}

func acquires(arms []core.Arm) bool {
	return slices.ContainsFunc(arms, func(a core.Arm) bool {
		return a.Ack || a.On.Kind == core.Once && a.Side == core.SideNone ||
			slices.Contains([]core.Kind{core.Lock, core.Semaphore, core.Election, core.Cond}, a.On.Kind)
	})
}
