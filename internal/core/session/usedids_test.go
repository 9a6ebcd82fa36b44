package session_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

const usedTTL = 1_000

// A busyTable has sessions without a stream that remember used IDs.
type busyTable struct{ session.Table }

func newBusyTable() *busyTable {
	b := &busyTable{session.NewTable()}
	b.TrackUsedIDs()
	return b
}

func (b *busyTable) open() core.SessionID { return b.Open(session.Lease{TTL: usedTTL}, 0, 0) }

func (b *busyTable) call(s core.SessionID, name string, clock core.Clock) {
	st, _ := b.State(s)
	id := core.ID{Session: s, Seq: st.LastSeq + 1}
	b.UseSeq(id)
	b.AddRequest(id, name, 1)
	b.EndRequest(id, session.StoredResult{Code: core.Done}, clock)
}

func (b *busyTable) knows(s core.SessionID, name string) bool {
	_, recorded := b.Request(s, name)
	return recorded || b.UsedID(s, name)
}

// An ID is known if and only if its session has used it, however similar it is to other IDs.
func TestUsedIDsAreExact(t *testing.T) {
	stems := []string{"", "0", "00", "a", "a0", "a-", "1", "99999999999999999", "100000000000000000", "-", "+"}
	ids := rapid.Custom(func(t *rapid.T) string {
		return rapid.SampledFrom(stems).Draw(t, "stem") + rapid.SampledFrom(strings.Fields("0 1 2 3 4 8 9 10 11 99 100 x")).Draw(t, "end")
	})
	rapid.Check(t, func(t *rapid.T) {
		b := newBusyTable()
		s, other, used := b.open(), b.open(), map[string]bool{}
		for _, name := range rapid.SliceOfDistinct(ids, rapid.ID).Draw(t, "used") {
			b.call(s, name, 0)
			used[name] = true
		}
		for n := range session.MaxEndedRequests {
			b.call(s, fmt.Sprint("filler-", n), 0)
			b.call(other, fmt.Sprint("filler-", n+1), 0)
		}
		b.call(other, "filler", 0)
		for _, name := range rapid.SliceOfN(ids, 50, 50).Draw(t, "asked") {
			if b.UsedID(s, name) != used[name] || b.UsedID(other, name) {
				t.Fatalf("%q is used: %v, and in the other session: %v; want %v", name, b.UsedID(s, name), b.UsedID(other, name), used[name])
			}
		}
		if err := b.Check(nil); err != nil {
			t.Fatal(err)
		}
	})
}

func TestUsedIDsLastOneTTL(t *testing.T) {
	b := newBusyTable()
	s := b.open()
	b.call(s, "payment", 0)
	for n := range session.MaxEndedRequests {
		b.call(s, fmt.Sprint(n), 5)
	}
	for _, clock := range []core.Clock{5 + usedTTL, 6 + usedTTL} {
		if b.ExpireUsedIDs(clock); b.knows(s, "payment") != (clock == 5+usedTTL) {
			t.Errorf("at %d, the ID is known: %v", clock, b.knows(s, "payment"))
		}
	}
}

// Clients that count their calls need constant space, even if the calls end out of order.
func TestConsecutiveIDsNeedNoSpace(t *testing.T) {
	for _, format := range []string{"%d", "job-%d", "%08d"} {
		b := newBusyTable()
		s := b.open()
		sizeAfter := func(from, to int) int64 {
			for n := from; n < to; n += 2 {
				b.call(s, fmt.Sprintf(format, n+1), 0)
				b.call(s, fmt.Sprintf(format, n), 0)
			}
			size, _ := b.Size()
			return size.Memory
		}
		if before, after := sizeAfter(1_000, 2_000), sizeAfter(2_000, 9_000); after > before+10 || !b.knows(s, fmt.Sprintf(format, 1_000)) {
			t.Errorf("%s: the table grew from %d to %d bytes, or forgot the first ID", format, before, after)
		}
	}
}

// When unrelated IDs exhaust the budget, only the session that has used them must wait, and it can finish its work.
func TestLimitOnUsedIDs(t *testing.T) {
	const budget = 1_000 // ranges
	b, ledger := newBusyTable(), quota.NewLedger()
	b.SetLedger(ledger)
	ledger.AddReserve()
	ledger.SetQuota(quota.Cluster, quota.Quota{Limits: quota.Amounts{quota.ResultBytes: budget * 128 * session.DataBudgetDivisor}})
	greedy, modest, counting := b.open(), b.open(), b.open()
	for n := range 400 {
		b.call(modest, fmt.Sprint(n, "x"), 0)
	}
	calls := 0
	for ; !b.TooManyUsedIDs(greedy, false) && calls < 2*budget; calls++ {
		b.call(greedy, fmt.Sprint(calls, "x"), 0)
		b.call(counting, fmt.Sprint(calls+1), 0)
	}
	if want := budget - 400 - 1 + 2*session.MaxEndedRequests; calls != want {
		t.Errorf("the session made %d calls, want %d", calls, want)
	}
	if b.TooManyUsedIDs(greedy, true) || b.TooManyUsedIDs(modest, false) || b.TooManyUsedIDs(counting, false) {
		t.Error("the limit affects a release or another session")
	}
	if b.ExpireUsedIDs(usedTTL + 1); b.TooManyUsedIDs(greedy, false) {
		t.Error("the limit still applies after one TTL")
	}
	b.End(greedy, 0)
	if err := b.Check(nil); err != nil {
		t.Error(err)
	}
}
