package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// memberPollInterval is how often coordctl asks whether a new node has caught up.
const memberPollInterval = 250 * time.Millisecond

// addMember adds the node at address and waits for it to become a voter.
func addMember(ctx context.Context, a *app.App, address string, wait time.Duration) error {
	action := "member add " + display.Quote(address)
	added, err := requestAdd(ctx, a, action, address, "")
	if err != nil {
		return err
	}
	return finishAdd(ctx, a, action, added, wait)
}

// requestAdd calls AddMember, which is idempotent. If id is not empty, the cluster rejects any other node.
func requestAdd(ctx context.Context, a *app.App, action, address, id string) (added *coordv1.Member, err error) {
	err = a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{PeerAddress: address, NodeId: id})
		added = r.GetMember()
		return err
	})
	if err != nil {
		return nil, app.WithOutcome(err)
	}
	return added, nil
}

// finishAdd waits for a newly added member to become a voter, and prints the result.
func finishAdd(ctx context.Context, a *app.App, action string, added *coordv1.Member, wait time.Duration) error {
	id := added.GetId()
	if !added.GetVoter() {
		fmt.Fprintf(a.Stderr, "coordctl: %s: node %s was added and is catching up\n", action, id)
	}
	if wait > 0 && !added.GetVoter() {
		if err := awaitVote(ctx, a, action, id, wait); err != nil {
			return err
		}
	}
	return a.PrintText("added " + id + " at " + added.GetPeerAddress() + "\n")
}

// awaitVote waits until a member becomes a voter.
func awaitVote(ctx context.Context, a *app.App, action, id string, wait time.Duration) error {
	limit := time.NewTimer(wait)
	defer limit.Stop()
	for {
		members, err := fetchMembers(ctx, a, action)
		if err == nil && slices.ContainsFunc(members, func(m *coordv1.Member) bool { return m.GetId() == id && m.GetVoter() }) {
			return nil
		}
		select {
		case <-time.After(memberPollInterval):
		case <-limit.C:
			if err != nil {
				f := app.AsFailure(err)
				return &app.Failure{
					Action: action, Reason: "the node was added, but it is unknown whether it has caught up: " + f.Reason,
					Hint: "check with coordctl status", Code: f.Code, Err: f.Err,
				}
			}
			return &app.Failure{
				Action: action, Reason: "the node was added but did not catch up within " + display.Duration(wait),
				Hint: "it will become a voter once it catches up, so check its log for progress", Code: app.ExitTimeout,
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func removeMember(ctx context.Context, a *app.App, action, id string) error {
	err := a.RetryAnyNode(ctx, action+" "+id, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewClusterServiceClient(conn).RemoveMember(ctx, &coordv1.RemoveMemberRequest{NodeId: id})
		return err
	})
	// Treat "not found" as success. The caller has just seen the member, so an earlier attempt or the leader
	// must have removed it.
	if err != nil && app.AsFailure(err).Code != app.ExitNotFound {
		return app.WithOutcome(err)
	}
	return a.PrintText("removed " + id + "\n")
}

func transferLeader(ctx context.Context, a *app.App, to []string) error {
	action := "member transfer"
	req := &coordv1.TransferLeaderRequest{}
	if len(to) > 0 {
		id, _, err := findMember(ctx, a, action, to[0], "")
		if err != nil {
			return err
		}
		req.NodeId = id
		action += " " + display.Quote(to[0])
	}
	var leader string
	err := a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).TransferLeader(ctx, req)
		leader = r.GetLeaderId()
		return err
	})
	if err != nil {
		return app.WithOutcome(err)
	}
	return a.PrintText(leader + " leads\n")
}
