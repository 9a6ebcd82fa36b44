package node

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
)

const (
	expiryCheckInterval = 5 * time.Second
	expiryLogInterval   = time.Hour // between reminders about the same certificate
)

// sources yields the node's certificates in a fixed order. It omits the admin port, which shares the
// client port's certificate.
func (t *portTLS) sources() iter.Seq2[telemetry.Port, *certs.Source] {
	return func(yield func(telemetry.Port, *certs.Source) bool) {
		for _, port := range []telemetry.Port{telemetry.ClientPort, telemetry.PeerPort, telemetry.EtcdPort} {
			if source := t.certificates[port]; source != nil && !yield(port, source) {
				return
			}
		}
	}
}

func certificateFlag(port telemetry.Port) string {
	if port == telemetry.ClientPort {
		return "--cert-file"
	}
	return "--" + port.String() + "-cert-file"
}

// checkExpired returns an error if a certificate has expired.
func checkExpired(port telemetry.Port, v certs.Validity) error {
	if !v.Expired() {
		return nil
	}
	return fmt.Errorf("%s: the certificate or its CA expired at %s; renew it", certificateFlag(port), v.NotAfter.UTC().Format(time.RFC3339))
}

// watchCertificates reloads the certificates and logs overdue renewals until ctx is cancelled.
func (n *Node) watchCertificates(ctx context.Context) {
	logged := make(map[telemetry.Port]time.Time)
	for len(n.tls.certificates) > 0 {
		for port, source := range n.tls.sources() {
			source.Reload()
			logged[port] = n.logExpiry(ctx, port, source.Validity(), logged[port])
		}
		if !sleep.For(ctx, expiryCheckInterval) {
			return
		}
	}
}

// logExpiry logs that a certificate's renewal is overdue, unless the same message was logged recently. The last
// parameter is the time of the previous message. The caller passes the result as that parameter in the next call.
func (n *Node) logExpiry(ctx context.Context, port telemetry.Port, v certs.Validity, last time.Time) time.Time {
	if !v.RenewalOverdue() {
		return time.Time{}
	}
	if time.Since(last) < expiryLogInterval && v.Expired() == last.After(v.NotAfter) {
		return last
	}
	level, message := slog.LevelWarn, "a certificate or its CA expires soon; renew it"
	if v.Expired() {
		level, message = slog.LevelError, "a certificate or its CA has expired, so new connections fail; renew it"
	}
	n.logger.Log(ctx, level, message, "setting", certificateFlag(port), "expiry", v.NotAfter)
	return time.Now()
}
