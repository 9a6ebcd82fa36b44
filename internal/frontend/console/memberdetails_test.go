package console

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestMemberDetails(t *testing.T) {
	const client = `certificates {port: "client" expires_in {seconds: 1800}} `
	for _, tt := range []struct {
		details string
		want    detail
	}{
		{``, detail{"no TLS", "", "remark"}},
		{client + `certificates {port: "peer" expires_in {seconds: 1800}}`, detail{"expires in 30m", "client, peer", ""}},
		{client + `certificates {port: "peer" expires_in {seconds: 86400} renewal_overdue: true}`, detail{"expires in 1d", "peer", "late"}},
		{client + `certificates {port: "peer" expires_in {seconds: -60} renewal_overdue: true}`, detail{"expired 1m ago", "peer", "bad"}},
		{`scheduled_backups {interval {seconds: 60} age {seconds: 120}}`, detail{"2m ago", "every 1m", ""}},
		{`scheduled_backups {interval {seconds: 60} age {seconds: 180}}`, detail{"3m ago", "overdue", "late"}},
		{`scheduled_backups {interval {seconds: 60} error: "disk full"}`, detail{"none yet", "failing", "bad"}},
		{`memory {used_bytes: 0x100000 budget_bytes: 0x200000 data_bytes: 79 data_limit_bytes: 100}`, detail{"1 of 2 MiB", "data at 79% of limit", ""}},
		{`memory {used_bytes: 0x100000 budget_bytes: 0x200000 data_bytes: 80 data_limit_bytes: 100}`, detail{"1 of 2 MiB", "data at 80% of limit", "late"}},
	} {
		d := new(coordv1.MemberDetails)
		if err := prototext.Unmarshal([]byte(tt.details), d); err != nil {
			t.Fatal(err)
		}
		var row memberRow
		if row.setDetails(d); row.Certificate != tt.want && row.Backup != tt.want && row.Memory != tt.want {
			t.Errorf("%s: got %+v, want a cell %+v", tt.details, row, tt.want)
		}
	}
	var silent memberRow
	if silent.setDetails(nil); silent.Certificate.Text != "not reported" {
		t.Errorf("a member without details is shown as %+v", silent)
	}
}
