package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestAwaitLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		i := c.leader()
		leader, follower := c.conns[i], c.conns[(i+1)%3]
		await := func(at grpc.ClientConnInterface, after uint64, want time.Duration) *coordv1.AwaitLeaderResponse {
			t.Helper()
			start := time.Now()
			r, err := coordv1.NewClusterServiceClient(at).AwaitLeader(t.Context(), &coordv1.AwaitLeaderRequest{AfterTerm: after})
			if took := time.Since(start); err != nil || took.Truncate(time.Second) != want || r.GetTerm() == 0 {
				t.Fatalf("AwaitLeader(%d) returned %v, %v after %v, want a leader after %v", after, r, err, took, want)
			}
			return r
		}
		term := await(follower, 0, 0).GetTerm()
		own, same := await(leader, term, 0), await(follower, term, 30*time.Second)
		if !own.GetLeading() || same.GetLeading() || same.GetTerm() != term || same.GetLeaderAddress() != own.GetLeaderAddress() {
			t.Errorf("in term %d the leader answers %v, and a follower %v", term, own, same)
		}

		transferred := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			_, err := coordv1.NewClusterServiceClient(leader).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{})
			transferred <- err
		})
		if next, err := await(follower, term, time.Second), <-transferred; err != nil || next.GetTerm() <= term {
			t.Errorf("after a transfer (%v) in term %d the answer is %v", err, term, next)
		}

		foreign := coordv1.NewClusterServiceClient(metadataConn{follower, []string{"coord-cluster", "other"}})
		_, err := foreign.AwaitLeader(t.Context(), &coordv1.AwaitLeaderRequest{})
		wantReason(t, err, coordv1.Reason_REASON_WRONG_CLUSTER)
	})
}

// A target with a stalled disk takes over after the engine has stopped waiting for it. The result is unknown only
// if there is still no new leader when the election times out.
func TestTransferToMemberWithStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		transfer := func(stall time.Duration) error {
			leader := c.leader()
			next := c.nodes[(leader+1)%3]
			next.stall <- stall
			r, err := coordv1.NewClusterServiceClient(c.conns[leader]).TransferLeader(t.Context(), &coordv1.TransferLeaderRequest{NodeId: next.id})
			if err == nil && r.GetLeaderId() != next.id {
				t.Errorf("the new leader is %s, want %s", r.GetLeaderId(), next.id)
			}
			return err
		}
		if err := transfer(time.Second); err != nil {
			t.Errorf("after a stall of 1 s: %v", err)
		}
		wantReason(t, transfer(time.Minute), coordv1.Reason_REASON_UNKNOWN_OUTCOME)
		time.Sleep(time.Minute)
	})
}
