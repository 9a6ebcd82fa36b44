package machine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// These are the random quotas and idle timeouts.

// The machine and the model give the same answers under tight quotas and with idle timeouts.
func TestQuotasAgainstModel(t *testing.T) {
	states := []string{
		"over the cluster limit, reserve left true", "over the cluster limit, reserve left false", "a small client used the reserve",
		"an administrator's session in a full cluster", "replaced a session at the quota", "replaced a record in a full cluster",
		"proceeded at the quota for waits", "a select skipped an arm over its quota", "completed over the quota", "no quota for a place",
		"within the overdraft of waits", "over the overdraft of waits",

		"an invalid idle timeout",
		"idle timeout restarted by a wait", "idle timeout restarted by a release", "idle timeout restarted by a map op",
		"idle timeout restarted by a read", "idle timeout restarted by being in use",
		"idle timeout dropped by a resize", "idle timeout dropped by a delete",
		"idle timeout dropped by expiry of kind 2", "idle timeout dropped by expiry of kind 7",
	}
	for r := range quota.Quotas() {
		states = append(states, fmt.Sprint("over the quota for ", r))
	}
	compareWithModel(t, *seeds/2, states, onQuotas)
}

// drawQuota limits a few resources to about their current usage, so that the next calls reach the limits.
func (h *history) drawQuota() machine.Command {
	set := &machine.SetQuota{Client: oneOf(h, teamA, teamA, teamB, quota.Nobody, quota.Cluster, "c1")}
	set.Quota.Admin = h.intn(3) == 0
	used := h.model.Usage()[set.Client]
	for r := range quota.Quotas() {
		switch n := h.intn(12); {
		case n > 5:
		case n > 1 && set.Client != quota.Cluster:
			set.Quota.Limits[r] = r.Max() // only the cluster limit applies
		case n > 2:
		case r.IsBytes():
			set.Quota.Limits[r] = max(1, used[r]+oneOf[int64](h, -1, 0, 10, 140, 300, 65536))
		default:
			set.Quota.Limits[r] = max(1, used[r]+oneOf[int64](h, -1, 0, 0, 1, 2))
		}
	}
	return set
}

// drawGrowth returns an op for a resource that the other ops rarely exhaust, or deletes a map. Clients
// overwrite each other's entries, and a large value makes the other clients small (rule Q2).
func (h *history) drawGrowth() machine.Op {
	name := oneOf(h, "a", "b", "c", "d", "e", "f")
	reserve := &machine.LimiterOp{Verb: machine.LimiterReserve, Rate: core.NewRate(1), Burst: 9, Tokens: 9}
	shared := mapOp("a", table.Store, oneOf(h, "k", "l", "m"), strings.Repeat("v", oneOf(h, 1, 1, 2, 3, 30_000)))
	return oneOf(h, shared, shared, mapOp(name, table.Store, "k", "v"), deleteOp(object(core.Map, name)),
		machine.Op{Type: machine.OpLimiter, On: object(core.Limiter, oneOf(h, "slow", "slow", name)), LimiterOp: reserve},
		addOp(name, 1), latchOp(core.SideNone, onceOf(name)))
}

// addQuotasAndIdleTimeouts gives most ops an idle timeout, and sometimes inserts a quota.
func (h *history) addQuotasAndIdleTimeouts(commands []machine.Command) []machine.Command {
	draw := func(op *machine.Op) {
		if op.Type == machine.OpWait || op.Type == machine.OpMap {
			op.IdleTimeout = mostly(h, oneOf(h, 0, 1_000*ms, 1_000*ms, 2_500*ms), 999*ms, 10*year, 10*year+1)
		}
	}
	for _, c := range commands {
		switch c := c.(type) {
		case *machine.Call:
			draw(&c.Op)
		case *machine.Frame:
			for i := range c.Ops {
				draw(&c.Ops[i])
			}
		}
	}
	if h.intn(3) > 0 {
		return commands
	}
	return slices.Insert(commands, h.intn(len(commands)+1), h.drawQuota())
}

// The machine and the model drop the same data under a tight budget.
func TestDataBudgetAgainstModel(t *testing.T) {
	seen, histories := map[string]int{}, *seeds/2
	missing := []string{"data dropped, done true", "data dropped, done false", "shared data stayed", "retry of dropped data"}
	if testing.Short() {
		histories, missing = 4, nil
	}
	for seed := uint64(0); seed < histories || seed < 3000 && len(missing) > 0; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, rand.New(rand.NewPCG(seed, 11)).IntN, seen)
			h.focus = []focus{0, onQuotas, onRetries, onTimes}[seed%4]
			h.run(10)
			for n := 0; n < 140 && !h.undecided; n++ {
				if n%10 == 0 {
					limits := quota.Amounts{quota.ResultBytes: oneOf[int64](h, 1, 80, 160, 800)}
					h.apply(0, &machine.SetQuota{Client: quota.Cluster, Quota: quota.Quota{Limits: limits}})
				}
				h.step()
			}
		})
		missing = slices.DeleteFunc(missing, func(state string) bool { return seen[state] > 0 })
	}
	if len(missing) > 0 {
		t.Errorf("no history has reached these states: %q", missing)
	}
}
