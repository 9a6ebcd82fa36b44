package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/operror"
)

// memberPollInterval is how often coordctl asks whether a new node has caught up.
const memberPollInterval = 250 * time.Millisecond

// addMember adds the node at an address and waits for its vote.
func addMember(ctx context.Context, a *app.App, address string, wait time.Duration) error {
	action := "member add " + humanize.Quote(address)
	var added *coordv1.Member
	err := a.CallAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{PeerAddress: address})
		added = r.GetMember()
		return err
	})
	if err != nil {
		return app.WithOutcomeHint(err)
	}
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

// awaitVote waits until a member has a vote.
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
			return &app.Failure{
				Action: action, Reason: "the node was added but did not catch up within " + humanize.Duration(wait),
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
	// An earlier attempt might have removed the member even though we received no response. In that
	// case, treat "not found" as success.
	if f, ok := errors.AsType[*app.Failure](err); ok && (f.Code != app.ExitNotFound || !f.MaybeDone) {
		return app.WithOutcomeHint(err)
	}
	return a.PrintText("removed " + id + "\n")
}

func replaceMember(ctx context.Context, a *app.App, old, address string, wait time.Duration) error {
	const action = "member replace"
	id, at, err := findMember(ctx, a, action, old, address)
	if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitNotFound {
		// An earlier attempt may have removed the old node. What is left is to add the new one.
		return addMember(ctx, a, address, wait)
	}
	if err != nil {
		return err
	}
	if at == address {
		if err := checkReplacementWaits(ctx, a, action, id, address); err != nil {
			return err
		}
		if err := removeMember(ctx, a, action, id); err != nil {
			return err
		}
		return addMember(ctx, a, address, wait)
	}
	if err := addMember(ctx, a, address, wait); err != nil {
		return err
	}
	return removeMember(ctx, a, action, id)
}

// memberKey is the metadata key of an error that names the member with a given address.
const memberKey = "member"

// checkReplacementWaits returns an error if no new node waits at the address of a member. Without this
// check the member would be removed, and no node would take its place. If a new node does wait there,
// the cluster refuses to add it, and names the member that has its address.
func checkReplacementWaits(ctx context.Context, a *app.App, action, id, address string) error {
	action += " " + humanize.Quote(address)
	waits := false
	err := a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{PeerAddress: address})
		if waits = operror.Info(err).GetMetadata()[memberKey] == id; waits {
			return nil
		}
		return err
	})
	if err != nil || waits {
		return err
	}
	return &app.Failure{
		Action: action, Reason: "the address still belongs to the running node " + id, Code: app.ExitRefused,
		Hint: "stop that node, empty its data directory and restart it with --join, or start the new node at another address",
	}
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
		action += " " + humanize.Quote(to[0])
	}
	var leader string
	err := a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).TransferLeader(ctx, req)
		leader = r.GetLeaderId()
		return err
	})
	if err != nil {
		return app.WithOutcomeHint(err)
	}
	return a.PrintText(leader + " leads\n")
}
