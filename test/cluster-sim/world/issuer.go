package world

import (
	"fmt"
	"time"

	"coordd.dev/internal/server/oidc/oidctest"
)

// With the condition "jwt", the service authenticates with short-lived JWTs, and the nodes tolerate no clock skew.
const (
	issuerHost   = "issuer"
	issuerCAFile = "issuer-ca.pem"
	jwtSubject   = "system:serviceaccount:shop:web"
	jwtLifetime  = 10 * time.Second
	jwtRenewal   = 2 * time.Second // how often the token file is replaced
)

// serveIssuer starts the issuer and, like a kubelet, keeps the service's token file fresh.
func (w *world) serveIssuer() (stop func()) {
	issuer := w.credentials.issuer
	if issuer == nil {
		return func() {}
	}
	stopServing, stopped := issuer.Serve(w.listen(issuerHost+":443"), issuer), make(chan struct{})
	renew := func() { w.deploy(tokenFile, []byte(issuer.Token(jwtSubject, jwtLifetime, nil))) }
	renew()
	w.running.Go(func() {
		for {
			select {
			case <-time.After(jwtRenewal):
				renew()
			case <-stopped:
				return
			}
		}
	})
	return func() { close(stopped); stopServing() }
}

// issuerEntries returns the issuers and the service's workloads for the credentials file.
func (w *world) issuerEntries() (issuers, workloads []map[string]any) {
	if !w.plan.jwt {
		return nil, nil
	}
	return []map[string]any{{"name": issuerHost, "url": w.credentials.issuer.URL, "ca_file": issuerCAFile, "audience": oidctest.Audience, "clock_skew": "0s"}},
		[]map[string]any{{"issuer": issuerHost, "claims": map[string]string{"sub": jwtSubject}}}
}

// rotateSigningKey starts using a key without announcing it, and removes the old key once its tokens have expired.
func (w *world) rotateSigningKey() effect {
	issuer := w.credentials.issuer
	return w.rotate("rotate the signing key", &w.credentials.rotatingToken, issuer.Rotate, func() { time.Sleep(jwtLifetime) }, issuer.Retire)
}

func (w *world) cutIssuer(s *step, at *server) effect {
	if !w.plan.jwt {
		return effect{}
	}
	hosts := oneOf(s.rand, w.hosts, []string{at.host})
	s.lasts *= 4
	return effect{fmt.Sprintf("%v cannot reach the issuer", hosts), w.cut(between(issuerHost, hosts))}
}
