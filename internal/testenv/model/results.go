package model

import (
	"cmp"
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// This is the model of the data in stored results (rule B10). Tests are too small to reach
// session.MaxDataBytes, so the model knows only the budget.

func (u Usage) addResults(m *Model) {
	owners := map[string]*Session{}
	add := func(s *Session, data string) {
		if owners[data] == nil || s.ID < owners[data].ID {
			owners[data] = s
		}
	}
	for _, s := range m.Sessions {
		u.add(s.client, quota.RequestIDs, len(s.requests))
		for _, r := range s.ended {
			add(s, r.data)
		}
	}
	for _, c := range m.Calls {
		if c.State == Kept && !c.Session.unary && !c.Session.isForgotten {
			add(c.Session, c.data)
		}
	}
	for data, s := range owners {
		u.add(s.client, quota.ResultBytes, len(data))
	}
}

// oldData returns the requests whose data may be dropped, oldest first, and the size of that data.
func (s *Session) oldData() (old []*request, size int64) {
	for _, r := range s.ended {
		if r.data != "" && r.seq != s.Last {
			old, size = append(old, r), size+int64(len(r.data))
		}
	}
	return old, size
}

func (m *Model) trimData() {
	budget := cmp.Or(m.quotas[quota.Cluster].Limits[quota.ResultBytes], never) / 8
	for {
		var victim *request
		var total, largest int64
		for _, s := range m.Sessions {
			old, size := s.oldData()
			if total += size; size > 0 && size >= largest {
				victim, largest = old[0], size
			}
		}
		if total <= budget {
			return
		}
		if m.Usage()[quota.Cluster][quota.ResultBytes] <= budget {
			m.reached["shared data stayed"]++
			return
		}
		m.reached[fmt.Sprint("data dropped, done ", victim.code == core.Done)]++
		if victim.data = ""; victim.code == core.Done {
			victim.result = result{code: core.Over, value: core.DataDropped}
		}
	}
}
