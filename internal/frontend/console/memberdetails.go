package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/display"
)

// A detail is a table cell on the Members page. Its text must convey any problem without relying on the colour that
// Class selects.
type detail struct {
	Text, Note string
	Class      string // "bad", "late", "remark" or empty
}

// setDetails fills in what a member reports about itself. d is nil if the member reported no details.
func (r *memberRow) setDetails(d *coordv1.MemberDetails) {
	if d == nil {
		unknown := detail{Text: "not reported", Class: "remark"}
		r.Certificate, r.Backup, r.Memory = unknown, unknown, unknown
		return
	}
	r.Certificate, r.Backup, r.Memory = certificateDetail(d.GetCertificates()), backupDetail(d.GetScheduledBackups()), memoryDetail(d.GetMemory())
	for _, c := range d.GetCertificates() {
		if c.GetPort() == "client" && c.GetExpiresIn().AsDuration() < 0 { // /readyz fails in this case too
			r.Problem = cmp.Or(r.Problem, "clients cannot connect")
		}
	}
}

// certificateDetail describes the certificate that expires first. If any certificates are overdue for renewal, it
// chooses among those only.
func certificateDetail(all []*coordv1.CertificateStatus) (d detail) {
	if len(all) == 0 {
		return detail{Text: "no TLS", Class: "remark"}
	}
	if overdue := slices.DeleteFunc(slices.Clone(all), func(c *coordv1.CertificateStatus) bool { return !c.GetRenewalOverdue() }); len(overdue) > 0 {
		all, d.Class = overdue, "late"
	}
	first := slices.MinFunc(all, func(a, b *coordv1.CertificateStatus) int {
		return cmp.Compare(a.GetExpiresIn().AsDuration(), b.GetExpiresIn().AsDuration())
	})
	if first.GetExpiresIn().AsDuration() < 0 {
		d.Class = "bad"
	}
	d.Text = display.Expiry(first)
	var ports []string
	for _, c := range all {
		if display.Expiry(c) == d.Text {
			ports = append(ports, display.Sanitize(c.GetPort()))
		}
	}
	d.Note = strings.Join(ports, ", ")
	return d
}

func backupDetail(b *coordv1.ScheduledBackups) detail {
	if b == nil {
		return detail{Text: "not scheduled", Class: "remark"}
	}
	age, interval := b.GetAge().AsDuration(), b.GetInterval().AsDuration()
	d := detail{Text: "none yet", Note: "every " + display.Duration(interval)}
	if b.GetAge() != nil {
		d.Text = display.Duration(age.Round(time.Second)) + " ago"
	}
	switch {
	case b.GetError() != "":
		d.Class, d.Note = "bad", "failing"
	case age > 2*interval: // as in the CoorddBackupOld alert
		d.Class, d.Note = "late", "overdue"
	}
	return d
}

// memoryDetail describes a member's memory usage. It warns based on the size of the stored data rather than the
// process's memory usage, because garbage may legitimately fill the budget.
func memoryDetail(m *coordv1.MemoryUsage) detail {
	if m.GetDataLimitBytes() <= 0 {
		return detail{Text: "unknown", Class: "remark"}
	}
	d := detail{
		Text: display.Count(m.GetUsedBytes()>>20) + " of " + display.Count(m.GetBudgetBytes()>>20) + " MiB",
		Note: fmt.Sprintf("data at %d%% of limit", 100*m.GetDataBytes()/m.GetDataLimitBytes()),
	}
	if (quota.Usage{Used: m.GetDataBytes(), Limit: m.GetDataLimitBytes()}).IsHigh() {
		d.Class = "late"
	}
	return d
}
