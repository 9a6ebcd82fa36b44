package server_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

const leaderWait = time.Second // how long a call waits for a leader

// Without a leader, a call waits for one and then fails.
func TestNoLeader(t *testing.T) {
	for _, ledBefore := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := startNode(t, nil)
			if ledBefore {
				n.engine.lead()
				synctest.Wait()
				n.engine.follow("")
				synctest.Wait()
			}
			begin := time.Now()
			_, err := n.sessions.ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
			wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
			if d := time.Since(begin); d != leaderWait {
				t.Errorf("the call failed after %v, want %v; the node led before: %t", d, leaderWait, ledBefore)
			}
		})
	}
}

// The server refuses a call that names another cluster, also on a stream, and serves a call that names
// its own cluster or none. It always serves Status, which tells the client which cluster it is.
func TestCallsForAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(cfg *server.Config, _ *raftstore.Config) { cfg.EngineClusterID = "e1" })
		own := n.replica.State().Cluster
		for _, test := range []struct {
			named  []string
			reason coordv1.Reason
		}{
			{nil, 0},
			{[]string{own}, 0},
			{[]string{own + "/e1"}, 0},
			{[]string{own + "/e2"}, coordv1.Reason_REASON_WRONG_CLUSTER},
			{[]string{"c2"}, coordv1.Reason_REASON_WRONG_CLUSTER},
			{[]string{own, own}, coordv1.Reason_REASON_INVALID},
			{[]string{"a b"}, coordv1.Reason_REASON_INVALID},
		} {
			ctx := t.Context()
			for _, id := range test.named {
				ctx = metadata.AppendToOutgoingContext(ctx, "coord-cluster", id)
			}
			_, unary := n.sessions.ListSessions(ctx, &coordv1.ListSessionsRequest{})
			stream, err := n.sessions.Attach(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if err := stream.CloseSend(); err != nil {
				t.Fatal(err)
			}
			_, streamed := stream.Recv()
			if _, err := n.cluster.Status(ctx, &coordv1.StatusRequest{}); err != nil {
				t.Errorf("Status for cluster %q: %v", test.named, err)
			}
			if test.reason == 0 {
				if unary != nil || rpcerror.ReasonOf(streamed) == coordv1.Reason_REASON_WRONG_CLUSTER {
					t.Errorf("calls for cluster %q are refused: %v, %v", test.named, unary, streamed)
				}
				continue
			}
			wantReason(t, unary, test.reason)
			info := wantReason(t, streamed, test.reason)
			if test.reason == coordv1.Reason_REASON_WRONG_CLUSTER && info.GetMetadata()["cluster"] != own+"/e1" {
				t.Errorf("the error names cluster %q, want %q", info.GetMetadata()["cluster"], own+"/e1")
			}
		}
	})
}

// A call for another cluster is not served, even if it arrives before the node knows its own cluster.
func TestCallsForAnotherClusterDuringStartup(t *testing.T) {
	type testCase struct {
		call func(context.Context, *node) error
		want coordv1.Reason
	}
	runEach(t, map[string]testCase{
		"unary": {func(ctx context.Context, n *node) error {
			_, err := n.sessions.OpenSession(ctx, &coordv1.OpenSessionRequest{})
			return err
		}, coordv1.Reason_REASON_WRONG_CLUSTER},
		"resumed watch": {func(ctx context.Context, n *node) error {
			stream, err := n.inspect.Watch(ctx, &coordv1.WatchRequest{After: new(uint64(62))})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		}, coordv1.Reason_REASON_WRONG_CLUSTER},
		"stale read": {func(ctx context.Context, n *node) error {
			_, err := coordv1.NewMapServiceClient(n.conn).Load(ctx, &coordv1.LoadRequest{Name: "m", Key: []byte("k"), Stale: true})
			return err
		}, coordv1.Reason_REASON_NO_LEADER},
	}, func(t *testing.T, test testCase) {
		n := startNode(t, nil)
		time.AfterFunc(leaderWait/2, n.engine.lead)
		wantReason(t, test.call(metadata.AppendToOutgoingContext(t.Context(), "coord-cluster", "c2"), n), test.want)
	})
}
