package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

// The kinds of tokens. They take the place of builds in the comparison.
const staticToken, jwtToken = "static", "JWT"

// measureIdentity compares a JWT with a static token. Both belong to the same principal in the same cluster.
func (b *bench) measureIdentity(ctx context.Context) error {
	for round := range b.rounds {
		b.progress("round %d of %d", round+1, b.rounds)
		s := &system{}
		if err := errors.Join(b.measureTokens(ctx, s), s.close()); err != nil {
			return err
		}
	}
	t := table{texts: 2}
	t.add("workload", "client", "pairs/s", "p50", "client µs", "leader µs")
	for _, r := range b.report.Identity {
		if static := b.report.Identity.find(r.Name, staticToken, r.Workload); r != static {
			t.add(r.Workload.String(), r.Name, r.ratio(static, turn.rate), r.ratio(static, turn.p50), r.ratio(static, turn.client), r.ratio(static, turn.server))
		}
	}
	fmt.Fprint(b.text, "A JWT divided by a static token. Ratios are medians, with 95% confidence intervals.\n\n")
	t.print(b.text)
	return nil
}

// measureTokens measures one round with new processes.
func (b *bench) measureTokens(ctx context.Context, s *system) error {
	dir, err := b.newDir("identity")
	if err != nil {
		return err
	}
	c, err := b.startWithTokens(ctx, s, dir)
	if err != nil {
		return err
	}
	for _, client := range []struct {
		name, kind string
		command    func(ctx context.Context, of build, kind, address string) (*exec.Cmd, error)
	}{{goLibrary, "awaited", goDriver}, {pythonThreads, "threads", b.pythonDriver}, {typeScript, "client", b.nodeDriver}} {
		var subjects []*subject
		for _, token := range []string{staticToken, jwtToken} {
			if cmd, err := client.command(ctx, c.build, client.kind, ""); !b.leavesOut(client.name, err) {
				cmd.Env = append(cmd.Environ(), "COORD_ENDPOINTS="+c.leader.Client, "COORD_TOKEN_FILE="+filepath.Join(dir, token))
				u := c.subject(client.name).withDriver(s, cmd)
				u.build, subjects = token, append(subjects, u)
			}
		}
		for _, w := range []loop.Workload{{Callers: 8, Sessions: 1}, ownLocks(1)} {
			if err := b.takeTurns(ctx, &b.report.Identity, subjects, w); err != nil {
				return err
			}
		}
	}
	return nil
}

// startWithTokens starts a cluster with access control, and writes one file per kind of token. The JWT has the
// algorithm and claims of a pod's token.
func (b *bench) startWithTokens(ctx context.Context, s *system, dir string) (*cluster, error) {
	const subject, uid = "system:serviceaccount:billing:worker", "00000000-0000-4000-8000-000000000000"
	issuer, secret := oidctest.New("https://kubernetes.default.svc.cluster.local"), rand.Text()
	issuer.RotateRSA()
	object := func(name string) oidctest.Claims { return oidctest.Claims{"name": name, "uid": uid} }
	for name, content := range map[string]string{
		staticToken: secret,
		jwtToken: issuer.Token(subject, 24*time.Hour, oidctest.Claims{"jti": uid, "kubernetes.io": oidctest.Claims{
			"namespace": "billing", "node": object("machine-1"), "pod": object("worker-7d4b9c8f6d-x2k4p"), "serviceaccount": object("worker"),
		}}),
		"keys.json": string(issuer.JWKS()),
		"credentials.json": fmt.Sprintf(`{"issuers": [{"name": "k8s", "url": %q, "jwks_file": "keys.json", "audience": %q}],
			"principals": [{"name": "billing", "tokens": [{"sha256": "%x"}], "workloads": [{"issuer": "k8s", "claims": {"sub": %q}}],
			"rules": [{"kind": "lock", "name": "*", "verbs": ["acquire"]}]}]}`, issuer.URL, oidctest.Audience, sha256.Sum256([]byte(secret)), subject),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return nil, err
		}
	}
	d, err := daemons.Start(ctx, b.coordd, dir, nodes, "--credentials-file", filepath.Join(dir, "credentials.json"))
	if err != nil {
		return nil, err
	}
	s.onClose(func() error { return errors.Join(d.Stop(), os.RemoveAll(dir)) })
	leader, err := d.Leader(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+secret))
	return &cluster{b.builds[0], leader, slices.DeleteFunc(slices.Clone(d.Nodes()), func(n *daemons.Node) bool { return n == leader })}, err
}
