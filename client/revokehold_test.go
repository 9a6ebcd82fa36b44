package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// revokeHold revokes the first hold of an object, as coordctl unlock does, and waits until its client knows.
func revokeHold(t *testing.T, by *client.Client, kind coordv1.Kind, name string, now bool) *coordv1.RevokeHoldResponse {
	t.Helper()
	d := must(coordv1.NewInspectServiceClient(by.Link()).DescribeObject(t.Context(), &coordv1.DescribeObjectRequest{Kind: kind, Name: name}))(t)
	p := d.GetDescription().GetHolders()[0]
	r := must(coordv1.NewObjectServiceClient(by.Link()).RevokeHold(t.Context(),
		&coordv1.RevokeHoldRequest{Kind: kind, Name: name, SessionId: p.GetSessionId(), Seq: p.GetSeq(), Now: now}))(t)
	synctest.Wait()
	return r
}

// withAndWithoutNow runs a test for both ways to revoke a hold of a. Its session and another hold must outlast the test.
func withAndWithoutNow(t *testing.T, test func(t *testing.T, a, b *client.Client, now bool)) {
	for _, now := range []bool{false, true} {
		t.Run(fmt.Sprint("now=", now), func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(client.WithTTL(time.Second), client.WithOnLost(func(*client.LostError) {})), cluster.Dial()
				other := must(a.Mutex("other").LockContext(t.Context()))(t)
				test(t, a, b, now)
				time.Sleep(3 * time.Second)
				if err := other.Unlock(t.Context()); err != nil {
					t.Errorf("the other hold of the session: %v", err)
				}
			})
		})
	}
}

func wantRevoked(t *testing.T, err error) {
	t.Helper()
	if lost, _ := errors.AsType[*client.LostError](err); lost == nil || lost.Reason != client.ReasonRevoked {
		t.Errorf("got %v, want a hold that was revoked", err)
	}
}

// Without now, others get the lock only after the Unlock. With it, the late Unlock leaves the next holder alone.
func TestRevokeHold(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", now)
		<-h.Lost()
		next, err := b.Mutex("m").TryLockContext(t.Context())
		if errors.Is(err, client.ErrBusy) == now {
			t.Fatalf("before the Unlock another client gets %v", err)
		}
		wantRevoked(t, h.Unlock(t.Context()))
		if !now {
			next = must(b.Mutex("m").LockContext(t.Context()))(t)
		}
		_, err = a.Mutex("m").TryLockContext(t.Context())
		wantErr(t, errors.Join(err, next.Err()), client.ErrBusy)
	})
}

// A client does not use an idle delegated hold again once it is revoked.
func TestRevokeDelegatedHold(t *testing.T) {
	for _, now := range []bool{false, true} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
			mu := a.Mutex("m")
			delegate(t, b, mu)
			revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", now)
			next := must(b.Mutex("m").LockContext(t.Context()))(t)
			_, err := mu.TryLockContext(t.Context())
			wantErr(t, errors.Join(err, next.Unlock(t.Context())), client.ErrBusy)
			pass(mu)
		})
	}
}

// A client that keeps a revoked hold loses its session, within the time that the operator was told.
func TestRevokedHoldIsKept(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		must(a.Mutex("m").LockContext(t.Context()))(t)
		other := must(a.Mutex("other").LockContext(t.Context()))(t)
		r := revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", false)
		ctx, cancel := context.WithTimeout(t.Context(), r.GetEndsWithin().AsDuration())
		defer cancel()
		must(b.Mutex("m").LockContext(ctx))(t)
		wantRevoked(t, other.Err())
	})
}

// The failed Ack of a revoked delivery gives the element back.
func TestAckOfRevokedDelivery(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		jobs := client.NewChan[string](a, "jobs", 1)
		jobs.Send("job")
		d := must(jobs.RecvAck(t.Context()))(t)
		revokeHold(t, b, coordv1.Kind_KIND_CHAN, "jobs", now)
		<-d.Lost()
		wantRevoked(t, d.Ack(t.Context()))
		if err := must(jobs.RecvAck(t.Context()))(t).Ack(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A wait for a condition gives a revoked lock back, although it fails.
func TestCondWaitWithRevokedHold(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		mu := a.Mutex("m")
		h := must(mu.LockContext(t.Context()))(t)
		revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", now)
		<-h.Lost()
		_, err := a.Cond("c", mu).WaitContext(t.Context(), h)
		wantRevoked(t, err)
		must(b.Mutex("m").LockContext(t.Context()))(t)
	})
}

// Run stops the work of a leader, and campaigns again.
func TestRevokeLeadership(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		terms := 0
		err := a.Election("e").Run(t.Context(), "a", func(ctx context.Context, _ client.Token) error {
			if terms++; terms == 1 {
				revokeHold(t, b, coordv1.Kind_KIND_ELECTION, "e", now)
				<-ctx.Done()
				wantRevoked(t, context.Cause(ctx))
			}
			return nil
		})
		if err != nil || terms != 2 {
			t.Errorf("Run returns %v after %d terms, want 2", err, terms)
		}
	})
}
