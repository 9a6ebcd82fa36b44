package machine_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of the data in stored results (rule B10). Histories are too small to reach
// session.MaxDataBytes, so the model knows only the budget.

func (u modelUsage) addResults(m *model) {
	owners := map[string]*modelSession{}
	add := func(s *modelSession, data string) {
		if owners[data] == nil || s.id < owners[data].id {
			owners[data] = s
		}
	}
	for _, s := range m.sessions {
		u.add(s.client, quota.RequestIDs, len(s.requests))
		for _, r := range s.ended {
			add(s, r.data)
		}
	}
	for _, c := range m.calls {
		if c.state == kept && !c.s.unary && !c.s.isForgotten {
			add(c.s, c.data)
		}
	}
	for data, s := range owners {
		u.add(s.client, quota.ResultBytes, len(data))
	}
}

// oldData returns the requests whose data may be dropped, oldest first, and the size of that data.
func (s *modelSession) oldData() (old []*modelRequest, size int64) {
	for _, r := range s.ended {
		if r.data != "" && r.seq != s.last {
			old, size = append(old, r), size+int64(len(r.data))
		}
	}
	return old, size
}

func (m *model) trimData() {
	budget := cmp.Or(m.quotas[quota.Cluster].Limits[quota.ResultBytes], never) / 8
	for {
		var victim *modelRequest
		var total, largest int64
		for _, s := range m.sessions {
			old, size := s.oldData()
			if total += size; size > 0 && size >= largest {
				victim, largest = old[0], size
			}
		}
		if total <= budget {
			return
		}
		if m.usage()[quota.Cluster][quota.ResultBytes] <= budget {
			m.reached["shared data stayed"]++
			return
		}
		m.reached[fmt.Sprint("data dropped, done ", victim.code == core.Done)]++
		if victim.data = ""; victim.code == core.Done {
			victim.modelResult = modelResult{code: core.Over, value: core.DataDropped}
		}
	}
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
			for n := 0; n < 140 && !h.model.undecided; n++ {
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
