package admission

import (
	"strings"
	"testing"

	"coordd.dev/internal/core/quota"
)

// One client cannot fill the log, but can always release.
func TestShareOfPendingBytes(t *testing.T) {
	c := New(Config{})
	a, b := &Caller{address: "10.0.0.1:1"}, &Caller{address: "10.0.0.2:1"}
	want := func(admitted bool, caller *Caller, bytes int, urgent bool) {
		t.Helper()
		if err := c.AdmitProposal(caller, "send", bytes, urgent); (err == nil) != admitted {
			t.Errorf("%d bytes of %s: %v", bytes, caller.address, err)
		}
	}
	want(true, a, maxPendingBytes, false)
	want(false, a, 1, false)
	want(true, a, 1, true)
	want(true, b, 1, false)
	c.ProposalEnded(a, maxPendingBytes)
	want(true, a, 1, false)
}

func TestFullClusterNamesItsLargestClient(t *testing.T) {
	ledger := quota.NewLedger()
	ledger.Add(quota.Host("10.0.0.1"), quota.Sessions, 1)
	ledger.Add(quota.Host("10.0.0.2"), quota.Sessions, 99_999)
	c := New(Config{Ledger: ledger.Copy})
	got := c.ExplainQuota(&Caller{}, ledger.Usage(quota.Cluster, quota.Sessions)).Error()
	if !strings.Contains(got, "host 10.0.0.2 has 99,999") || !strings.Contains(got, "session revoke --host 10.0.0.2") {
		t.Error(got)
	}
}
