package world

import (
	"context"
	"fmt"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
)

// issueShortLived deploys an administrator's certificate that expires soon.
func (w *world) issueShortLived(file string, lifetime time.Duration) {
	pair, err := w.credentials.ca.Issue(certs.Subject{Name: adminPrincipal, NotBefore: w.began, NotAfter: time.Now().Add(lifetime)})
	w.must(err)
	w.deploy(file, pair.Cert, pair.Key)
}

// shortenCertificate gives the workloads and the operator a short-lived certificate, and renews it in time. The nodes
// close every gRPC, JSON and Redis connection that was opened with it.
func (w *world) shortenCertificate(*step, *server) effect {
	return w.rotate("use a short-lived certificate", &w.credentials.rotatingCA,
		func() { w.issueShortLived(adminCertFile, 2*reloadTime) },
		func() { w.issueCertificates(w.credentials.ca) })
}

// drillCertificateExpiry checks that a client keeps its lock for as long as it renews its certificate, and no longer.
func (w *world) drillCertificateExpiry() {
	const check = "access lasts as long as the certificate"
	w.awaitOperator() // a CA rotation may be in progress
	result := make(chan error, 1)
	w.inBackground(func() { result <- w.holdUntilExpiry() })
	w.await(time.Hour, func() bool { return len(result) > 0 })
	if w.hasFailed() {
		return
	}
	if err := <-result; err != nil {
		w.failf(check, "%v", err)
	}
}

func (w *world) holdUntilExpiry() error {
	const file = "short-lived.pem"
	slow := w.slow()
	ttl := 3*time.Second + (4*slow.connect + 20*(slow.roundTrip+slow.sync)).Round(time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 2*ttl)
	defer cancel()
	w.issueShortLived(file, 2*ttl)
	c, err := w.dialCluster(ctx, &w.operator.process, w.loggerOf(&w.operator.process), client.WithTTL(ttl),
		client.WithTLSFiles(client.TLSFiles{CA: w.path(caFile), Cert: w.path(file), Key: w.path(file)}))
	if err != nil {
		return err
	}
	defer c.Close()
	hold, err := c.Mutex("short-lived").LockContext(ctx)
	if err != nil {
		return err
	}
	for range 4 {
		w.issueShortLived(file, 2*ttl)
		time.Sleep(ttl)
	}
	if err := hold.Err(); err != nil {
		return fmt.Errorf("hold a lock across renewals: %w", err)
	}
	time.Sleep(2*ttl + time.Second)
	if state := fmt.Sprint(hold.Err()); !strings.Contains(state, string(certs.FaultClientCertExpired)) {
		return fmt.Errorf("a lease after the certificate expired, the hold's error is %s", state)
	}
	return nil
}
