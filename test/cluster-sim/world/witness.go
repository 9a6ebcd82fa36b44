package world

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
)

// heldTTL is longer than any procedure.
const heldTTL = time.Hour

// A witness observes a procedure through the API. Only the driver uses it.
type witness struct {
	admin       *caller
	callers     []*caller // whose access is checked
	held        []string  // locks that are never released, oldest first
	token       uint64    // the fencing token of the latest one
	names       int
	checkpoints int
}

// newName returns an unused object name in a team's namespace.
func (v *witness) newName(team string) string {
	v.names++
	return fmt.Sprint(team, "/", v.names)
}

// acquireLock acquires another lock through a node, and holds it for the rest of the run.
func (w *world) acquireLock(s *server) {
	v := &w.witness
	w.retry("progress", func() error {
		return w.callAs(v.admin, s, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			name := v.newName("held")
			token, err := tryLock(ctx, conn, name, heldTTL)
			if err != nil {
				return err
			}
			if token <= v.token {
				w.failf("tokens increase", "%s has issued the fencing token %d after %d.", s.host, token, v.token)
			}
			v.held, v.token = append(v.held, name), token
			return nil
		})
	})
}

// contend checks that a node grants neither the latest held lock nor a random one. Any error is acceptable.
func (w *world) contend(s *server) {
	held := w.witness.held
	if w.hasFailed() {
		return // there may be none
	}
	_ = w.callAs(w.witness.admin, s, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		for _, name := range slices.Compact([]string{held[len(held)-1], oneOf(w.choices, held...)}) {
			if _, err := tryLock(ctx, conn, name, probeTTL); err == nil {
				w.failf("one holder", "%s has granted the lock %s, which another client holds.", s.host, name)
			}
		}
		return nil
	})
}

// checkAccess lets each caller send a random request to a node. The request may succeed only if that node accepts the
// connection, and both it and the leader permit the request. If the node is serving and agrees with the leader about
// access control, such a request must succeed.
func (w *world) checkAccess(s *server, serving bool) {
	for _, c := range w.witness.callers {
		r, team := oneOf(w.choices, requests()...), oneOf(w.choices, servicePrincipal, "billing", "billing")
		permits := func(at *server) bool {
			return !at.security.rights || c.principal == adminPrincipal || c.principal == team && !r.needsAdmin
		}
		w.retry("callers keep their access", func() error {
			leader := w.leader()
			_, _, terms := w.state()
			err := r.send(w, c, s, w.witness.newName(team))
			if _, _, now := w.state(); now != terms || leader == nil {
				return fmt.Errorf("the leader has changed during a request to %s", s.host)
			}
			allowed := w.accepts(s, c) && permits(s) && permits(leader)
			text := fmt.Sprintf("%s (team %s) by %s through %s %+v, while %s %+v leads", r.name, team, c.name, s.host, s.security, leader.host, leader.security)
			switch {
			case err == nil && !allowed:
				w.failf("no caller gains access", "This request has succeeded: %s.", text)
			case err != nil && allowed && serving && s.security.rights == leader.security.rights:
				return fmt.Errorf("%s: %w", text, err)
			}
			return nil
		})
	}
}

// accepts reports whether a node should accept a caller's connection.
func (w *world) accepts(s *server, c *caller) bool {
	if !s.security.clientTLS || c.ca == nil {
		return !s.security.certAuth
	}
	trusted, err := os.ReadFile(w.path(s.security.filePrefix + caFile))
	w.must(err)
	return bytes.Contains(trusted, c.ca.Cert)
}
