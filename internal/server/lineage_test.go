package server_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// A holdResponse is the answer to a unary call that acquires something.
type holdResponse interface {
	GetSeq() uint64
	GetWaitedFor() string
}

// A holdCall acquires the object x, which only one call can hold.
type holdCall func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error)

var holdCalls = map[string]holdCall{
	"Lock": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.locks.Lock(ctx, &coordv1.LockRequest{Lease: p.lease, RequestId: id, Names: []string{"x"}, Lineage: keeps, Site: "a.py:2"})
	},
	"Acquire": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.semaphores.Acquire(ctx, &coordv1.AcquireRequest{Lease: p.lease, RequestId: id, Name: "x", Limit: 1, Lineage: keeps, Site: "a.py:2"})
	},
	"Campaign": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.elections.Campaign(ctx, &coordv1.CampaignRequest{Lease: p.lease, RequestId: id, Name: "x", Lineage: keeps, Site: "a.py:2"})
	},
	"Begin": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.onces.Begin(ctx, &coordv1.BeginRequest{Lease: p.lease, RequestId: id, Name: "x", Lineage: keeps, Site: "a.py:2"})
	},
	"Select": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.selects.Select(ctx, &coordv1.SelectRequest{Lease: p.lease, RequestId: id, Arms: []*coordv1.Arm{lockArm("x")}, Lineage: keeps, Site: "a.py:2"})
	},
	"LockAll": func(ctx context.Context, p *unaryClient, id string, keeps ...*coordv1.NamedHold) (holdResponse, error) {
		return p.selects.LockAll(ctx, &coordv1.LockAllRequest{Lease: p.lease, RequestId: id, Arms: []*coordv1.Arm{lockArm("x")}, Lineage: keeps, Site: "a.py:2"})
	},
}

func wantMention(t *testing.T, err error, reason coordv1.Reason, text string) {
	t.Helper()
	if wantReason(t, err, reason); !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want one with %q", err, text)
	}
}

func TestUnaryCallNamesItsHolds(t *testing.T) {
	runEach(t, holdCalls, func(t *testing.T, call holdCall) {
		n := startLeader(t)
		outer, inner := n.newUnaryClient(), n.newUnaryClient()
		outer.mustLock("first", "other")
		for range 2 { // the second is a retry
			if held, err := call(t.Context(), outer, "second"); held.GetSeq() != 2 {
				t.Fatalf("got %v, %v, want seq 2", held, err)
			}
		}
		kept := &coordv1.NamedHold{SessionId: outer.lease.GetSessionId(), Seq: 2, Site: "a.py:1"}
		_, err := call(t.Context(), inner, "1", kept)
		wantMention(t, err, coordv1.Reason_REASON_DEADLOCK, " x (a.py:1) and waits for ")
		if w, _ := errorDetail[*coordv1.CycleWait](err); w.GetWants().GetSite() != "a.py:2" {
			t.Errorf("the cycle is %v, want the site of the call", w)
		}
		for want, lineage := range map[string][]*coordv1.NamedHold{
			"repeats a hold": {kept, kept}, "lacks session_id or seq": {{Seq: 1}}, "more than 64 holds": make([]*coordv1.NamedHold, 65),
		} {
			_, err = call(t.Context(), inner, "2", lineage...)
			wantMention(t, err, coordv1.Reason_REASON_INVALID, want)
		}
	})
}

func TestUnaryDeadlockHidesSecretNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("lock", "x", "acquire", "")), principalJSON("root", allRights()))
		p, root := newUnaryClient(t, n.as("p")), newUnaryClient(t, n.as("root"))
		p.mustLock("1", "x")
		root.mustLock("1", "secret")
		_, err := holdCalls["Lock"](t.Context(), p, "2",
			&coordv1.NamedHold{SessionId: root.lease.GetSessionId(), Seq: 1}, &coordv1.NamedHold{SessionId: p.lease.GetSessionId(), Seq: 1})
		wantReason(t, err, coordv1.Reason_REASON_DEADLOCK)
		if text := status.Convert(err).Proto().String(); strings.Contains(text, "secret") {
			t.Errorf("the error names a hidden lock: %s", text)
		}
	})
}

// A waiter gets the very traceparent that the holder has sent, at each node, whether or not nodes add spans of their own.
func TestUnaryCallLearnsWhatItWaitedFor(t *testing.T) {
	runEach(t, map[string]func(*server.Config, *raftstore.Config){
		"with spans": recordSpans(tracetest.NewSpanRecorder()), "without": func(*server.Config, *raftstore.Config) {},
	}, func(t *testing.T, configure func(*server.Config, *raftstore.Config)) {
		c := startClusterWith(t, configure)
		c.leader()
		for _, n := range c.nodes {
			conn := c.dial(n.id)
			t.Cleanup(func() { _ = conn.Close() })
			p := newUnaryClient(t, conn)
			for name, call := range holdCalls {
				if held, err := call(metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent), p, name); err != nil || held.GetWaitedFor() != "" {
					t.Fatalf("%s at %s: got %v, %v, want a hold without a wait", name, n.id, held, err)
				}
				var holder sync.WaitGroup
				holder.Go(func() {
					time.Sleep(time.Second)
					p.cancel(name)
				})
				if held, err := call(t.Context(), p, "next "+name); held.GetWaitedFor() != traceparent {
					t.Errorf("%s at %s: got %v, %v, want waited_for %s", name, n.id, held, err, traceparent)
				}
				holder.Wait()
				p.cancel("next " + name)
			}
		}
	})
}
