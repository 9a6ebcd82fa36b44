package node

import (
	"runtime/metrics"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/oidc"
)

// details returns what this node reports about itself to coordctl status and the console.
func (n *Node) details() *coordv1.MemberDetails {
	d := &coordv1.MemberDetails{Memory: n.memory.Load(), RejectedFiles: n.rejectedFiles()}
	for port, source := range n.tls.sources() {
		v := source.Validity()
		d.Certificates = append(d.Certificates, &coordv1.CertificateStatus{
			Port: port.String(), ExpiresIn: durationpb.New(time.Until(v.NotAfter)), RenewalOverdue: v.RenewalOverdue(),
		})
	}
	if b := n.backups.Status(); b.Interval > 0 {
		d.ScheduledBackups = &coordv1.ScheduledBackups{Interval: durationpb.New(b.Interval), Age: ageOf(b.Last), Error: shortError(b.Failure)}
	}
	for _, i := range n.issuers() {
		issuer := &coordv1.IssuerStatus{Name: i.Name, KeysAge: ageOf(i.Fetched)}
		if i.Err != nil {
			issuer.Error = shortError(i.Err.Error())
		}
		d.Issuers = append(d.Issuers, issuer)
	}
	return d
}

func (n *Node) issuers() []oidc.Status {
	if n.rights == nil {
		return nil
	}
	return n.rights.Issuers()
}

// ageOf returns the time since t, or nil if t is zero.
func ageOf(t time.Time) *durationpb.Duration {
	if t.IsZero() {
		return nil
	}
	return durationpb.New(time.Since(t))
}

// shortError truncates an error message and makes it valid UTF-8, as a protobuf string requires.
func shortError(message string) string {
	const maxBytes = 512
	return strings.ToValidUTF8(message[:min(len(message), maxBytes)], "?")
}

// measureMemory returns the node's memory usage, or nil if its budget is unknown.
func (n *Node) measureMemory() *coordv1.MemoryUsage {
	if n.cfg.Memory.Bytes == 0 {
		return nil
	}
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	data := n.capacity.UsageOf(n.cfg.memoryLimit())
	return &coordv1.MemoryUsage{
		UsedBytes: int64(samples[0].Value.Uint64() - samples[1].Value.Uint64()), BudgetBytes: n.cfg.Memory.Bytes,
		DataBytes: data.Used, DataLimitBytes: data.Max,
	}
}
