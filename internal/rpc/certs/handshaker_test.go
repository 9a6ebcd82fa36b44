package certs_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// A slowPort has one slot, and takes a second to respond to each ClientHello.
type slowPort struct {
	t              *testing.T
	handshaker     *certs.Handshaker
	server, client *tls.Config
	computed       atomic.Int64
	running        sync.WaitGroup
}

func withSlowPort(t *testing.T, f func(*testing.T, *slowPort)) {
	synctest.Test(t, func(t *testing.T) {
		from, until := time.Now(), time.Now().Add(time.Hour)
		ca, err := certs.NewAuthority("ca", from, until)
		testenv.Must(t, err)
		issued, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"node"}, NotBefore: from, NotAfter: until})
		testenv.Must(t, err)
		pair, err := tls.X509KeyPair(issued.Cert, issued.Key)
		testenv.Must(t, err)
		p := &slowPort{t: t, handshaker: certs.NewHandshaker(1), client: &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node"}}
		p.client.RootCAs.AppendCertsFromPEM(ca.Cert)
		p.server = &tls.Config{SessionTicketsDisabled: true, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			p.computed.Add(1)
			time.Sleep(time.Second)
			return &pair, nil
		}}
		f(t, p)
		p.running.Wait()
		took := p.connect(time.Minute, p.client)
		if p.running.Wait(); *took != time.Second {
			t.Errorf("afterwards, a lone handshake took %v", *took)
		}
	})
}

// connect starts a client, which sends nothing if conf is nil. The result is set when the server completes the handshake.
func (p *slowPort) connect(patience time.Duration, conf *tls.Config) (took *time.Duration) {
	client, server := net.Pipe()
	took, began := new(time.Duration), time.Now()
	p.running.Go(func() {
		defer server.Close()
		if _, _, err := p.handshaker.Handshake(p.t.Context(), server, p.server); err == nil {
			*took = time.Since(began)
		}
	})
	if conf != nil {
		p.running.Go(func() {
			ctx, cancel := context.WithTimeout(p.t.Context(), patience)
			defer cancel()
			_ = tls.Client(client, conf).HandshakeContext(ctx)
		})
	}
	synctest.Wait()
	return took
}

func TestHandshakesTakeTurns(t *testing.T) {
	withSlowPort(t, func(t *testing.T, p *slowPort) {
		var took []*time.Duration
		for range 10 {
			took = append(took, p.connect(time.Minute, p.client))
		}
		if n := p.computed.Load(); n != 1 {
			t.Errorf("%d handshakes share one slot", n)
		}
		p.running.Wait()
		if i := slices.IndexFunc(took, func(d *time.Duration) bool { return *d == 0 }); i >= 0 {
			t.Errorf("handshake %d failed, although its client was prompt", i)
		}
		if oldest, middle, newest := *took[1], *took[5], *took[9]; max(oldest, newest) >= middle {
			t.Errorf("the oldest took %v, the newest %v, and one in the middle %v", oldest, newest, middle)
		}
	})
}

func TestSlowClientsHoldNoSlot(t *testing.T) {
	withSlowPort(t, func(t *testing.T, p *slowPort) {
		stalling := p.client.Clone()
		stalling.VerifyConnection = func(tls.ConnectionState) error { time.Sleep(40 * time.Second); return nil }
		silent, stalled := p.connect(time.Minute, nil), p.connect(time.Minute, stalling)
		time.Sleep(2 * time.Second)
		prompt := p.connect(time.Minute, p.client)
		if p.running.Wait(); *prompt != time.Second || *silent != 0 || *stalled != 0 {
			t.Errorf("the prompt client took %v, the silent one %v, and the stalled one %v", *prompt, *silent, *stalled)
		}
	})
}

func TestNoHandshakeForClientsThatLeft(t *testing.T) {
	withSlowPort(t, func(t *testing.T, p *slowPort) {
		for range 5 {
			p.connect(time.Second/2, p.client)
		}
		if p.running.Wait(); p.computed.Load() != 1 {
			t.Errorf("computed %d handshakes, want only the first", p.computed.Load())
		}
	})
}

func TestTimeInTheQueueDoesNotCount(t *testing.T) {
	withSlowPort(t, func(t *testing.T, p *slowPort) {
		var took []*time.Duration
		for range 45 {
			took = append(took, p.connect(time.Minute, p.client))
		}
		p.running.Wait()
		if i := slices.IndexFunc(took, func(d *time.Duration) bool { return *d == 0 }); i >= 0 {
			t.Errorf("handshake %d failed, although its client was still waiting", i)
		}
	})
}
