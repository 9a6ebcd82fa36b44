package world

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/shop"
)

// reloadTime is how long the operator waits for a changed file to take effect.
const reloadTime = 2500 * time.Millisecond

// serviceFaults returns the routine operations and the application failures, which need a running service.
func serviceFaults() []fault {
	return []fault{
		{"rotate token", 2, false, (*world).rotateToken},
		{"issuer outage", 1, false, (*world).cutIssuer},
		{"rotate CA", 1, false, (*world).rotateCA},
		{"deny", 1, false, (*world).deny},
		{"short certificate", 1, false, (*world).shortenCertificate},
		{"quota", 2, false, (*world).lowerQuota},
		{"revoke hold", 2, false, (*world).revokeHold},
		{"revoke session", 1, false, (*world).revokeSession},
		{"redrive", 1, false, (*world).redrive},
		{"resize", 1, false, (*world).resize},
		{"purge", 1, false, (*world).purge},
		{"delete by prefix", 1, false, (*world).deleteByPrefix},
		{"delete backlog", 1, false, (*world).deleteBacklog},
		{"back up or restore", 1, false, (*world).backUpOrRestore},
		{"deploy replica", 1, false, (*world).deployReplica},
		{"kill replica", 1, false, (*world).killReplica},
		{"disconnect replica", 2, false, (*world).disconnectReplica},
		{"hang replica", 1, false, (*world).hangReplica},
	}
}

// operate runs an operation in the background. It may fail because of other faults.
func (w *world) operate(text string, operation func(context.Context, grpc.ClientConnInterface) error) effect {
	if !w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		w.notef(w.operator.host, "%s: %v", text, operation(ctx, conn))
	}) {
		return effect{}
	}
	return effect{text: text}
}

// withClient runs an operation that needs a session.
func (w *world) withClient(ctx context.Context, operation func(context.Context, *client.Client) error) error {
	c, err := w.dialCluster(ctx, &w.operator.process, w.loggerOf(&w.operator.process))
	if err != nil {
		return err
	}
	defer c.Close()
	return operation(ctx, c)
}

// rotate takes the steps of a rotation in the background, unless the previous rotation is still in progress.
func (w *world) rotate(text string, inProgress *atomic.Bool, steps ...func()) effect {
	if !w.plan.secure || inProgress.Swap(true) {
		return effect{}
	}
	w.inBackground(func() {
		defer inProgress.Store(false)
		for i, step := range steps {
			w.notef(w.operator.host, "%s: step %d", text, i+1)
			step()
			time.Sleep(reloadTime)
		}
	})
	return effect{text: text}
}

func (w *world) rotateToken(*step, *server) effect {
	if w.plan.jwt {
		return w.rotateSigningKey()
	}
	next := rand.Text()
	return w.rotate("rotate the token", &w.credentials.rotatingToken,
		func() { w.changeGrant(func(g *grant) { g.tokens = append(g.tokens, next) }) },
		func() { w.deploy(tokenFile, []byte(next)) },
		func() { w.changeGrant(func(g *grant) { g.tokens = []string{next} }) })
}

func (w *world) rotateCA(*step, *server) effect {
	c := &w.credentials
	return w.rotate("rotate the CA", &c.rotatingCA,
		func() {
			old := c.ca
			c.ca = w.newCA()
			w.deployCAs(slices.Concat(old.Cert, c.ca.Cert))
		},
		func() { w.issueCertificates(c.ca) },
		func() { w.deployCAs(c.ca.Cert) })
}

// deployCAs replaces the CA file. As docs/security.md requires, it then waits until each embedded etcd member has restarted.
func (w *world) deployCAs(cas []byte) {
	for w.deploy(caFile, cas); !w.engine.trusts(cas); {
		time.Sleep(operatorInterval)
	}
	time.Sleep(w.slow().connect) // a connection attempt keeps the CAs that it started with
}

func (w *world) deny(s *step, _ *server) effect {
	if !w.plan.secure {
		return effect{}
	}
	kind := oneOf(s.rand, "*", "*", "election", "semaphore", "channel", "map", "once", "waitgroup")
	s.lasts += reloadTime
	w.changeGrant(func(g *grant) { g.denied = kind })
	return effect{"deny the service the kind " + kind, func() {
		w.changeGrant(func(g *grant) { g.denied, g.allowedAt = "", time.Now().Add(reloadTime) })
	}}
}

// deniedSince reports whether the service has lacked a permission at any time since t.
func (w *world) deniedSince(t time.Time) bool {
	w.credentials.mu.Lock()
	defer w.credentials.mu.Unlock()
	return w.credentials.service.denied != "" || w.credentials.service.allowedAt.After(t)
}

func (w *world) lowerQuota(s *step, _ *server) effect {
	if !w.plan.secure {
		return effect{}
	}
	s.lasts += reloadTime
	return w.setQuota(oneOf(s.rand, "sessions", "holds", "leaderships", "waits", "waiting_bytes", "context_holds", "semaphores",
		"waitgroups", "onces", "once_bytes", "maps", "map_bytes", "channels", "channel_bytes"), oneOf(s.rand, 1, 1, 2, 8))
}

func (w *world) setQuota(resource string, n int) effect {
	w.changeGrant(func(g *grant) { g.quota[resource] = n })
	return effect{fmt.Sprintf("limit the service to %d %s", n, resource), func() {
		w.changeGrant(func(g *grant) { delete(g.quota, resource) })
	}}
}

// anyHeld returns a random object that the service holds, or nil. It chooses the kind first, because most holds are shards.
func anyHeld(ctx context.Context, conn grpc.ClientConnInterface, r *mathrand.Rand) (*coordv1.ObjectSummary, error) {
	kind := oneOf(r, coordv1.Kind_KIND_ELECTION, coordv1.Kind_KIND_SEMAPHORE, coordv1.Kind_KIND_CHAN, coordv1.Kind_KIND_ONCE)
	list, err := coordv1.NewInspectServiceClient(conn).ListObjects(ctx, &coordv1.ListObjectsRequest{Prefix: shop.Prefix})
	held := slices.DeleteFunc(list.GetObjects(), func(o *coordv1.ObjectSummary) bool { return o.GetHolder() == nil })
	if len(held) == 0 {
		return nil, err
	}
	r.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
	return held[max(0, slices.IndexFunc(held, func(o *coordv1.ObjectSummary) bool { return o.GetKind() == kind }))], nil
}

func (w *world) revokeHold(s *step, _ *server) effect {
	return w.operate("revoke a hold", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		o, err := anyHeld(ctx, conn, s.rand)
		if o != nil {
			_, err = coordv1.NewObjectServiceClient(conn).RevokeHold(ctx, &coordv1.RevokeHoldRequest{
				Kind: o.GetKind(), Name: o.GetName(), SessionId: o.GetHolder().GetSessionId(), Seq: o.GetHolder().GetSeq(), Now: s.rand.IntN(2) == 0,
			})
		}
		return err
	})
}

func (w *world) revokeSession(s *step, _ *server) effect {
	now := s.rand.IntN(2) == 0
	if w.plan.secure && s.rand.IntN(4) == 0 {
		return w.operate("revoke all of the service's sessions", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return cleanUp(func() {}, func(token string) (*coordv1.RevokeSessionsResponse, error) {
				return coordv1.NewUsageServiceClient(conn).RevokeSessions(ctx, &coordv1.RevokeSessionsRequest{Principal: servicePrincipal, Now: now, PageToken: token})
			})
		})
	}
	return w.operate("revoke a session", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		o, err := anyHeld(ctx, conn, s.rand)
		if o != nil {
			_, err = coordv1.NewSessionServiceClient(conn).RevokeSession(ctx, &coordv1.RevokeSessionRequest{SessionId: o.GetHolder().GetSessionId(), Now: now})
		}
		return err
	})
}

func (w *world) redrive(*step, *server) effect {
	return w.operate("redrive a dead letter", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		usage := coordv1.NewUsageServiceClient(conn)
		list, err := usage.ListDeadLetters(ctx, &coordv1.ListDeadLettersRequest{Name: shop.Orders})
		if letters := list.GetLetters(); len(letters) > 0 {
			_, err = usage.RedriveDeadLetter(ctx, &coordv1.RedriveDeadLetterRequest{Name: shop.Orders, Id: letters[len(letters)-1].GetId()})
		}
		return err
	})
}

func (w *world) resize(s *step, _ *server) effect {
	name, n := oneOf(s.rand, shop.Orders, shop.Printers), 1+s.rand.IntN(8)
	return w.operate(fmt.Sprintf("resize %s to %d", name, n), func(ctx context.Context, _ grpc.ClientConnInterface) error {
		return w.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if name == shop.Orders {
				return shop.ResizeOrders(ctx, c, n)
			}
			return c.Semaphore(name, int64(n)).Resize(ctx, int64(n))
		})
	})
}
