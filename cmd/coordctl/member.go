package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// memberPollInterval is how often coordctl asks whether a new node has caught up.
const memberPollInterval = 250 * time.Millisecond

func (a *app) memberCommand() *cobra.Command {
	group := &cobra.Command{
		Use:   "member",
		Short: "List, add, remove and replace nodes, or move the leadership",
		Long: `List, add, remove and replace nodes, or move the leadership.

To add a node, start it with --join and the peer addresses of the cluster, and then call
member add. It gets a vote when it has caught up. Name a node by its id, its peer address
or its name, which member ls shows.`,
		Example: `  coordctl member ls
  coordctl member add 10.0.0.4:7601
  coordctl member replace 3f6a09c1d2e4b587 10.0.0.4:7601`,
		Args: unknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(a.memberListCommand(), a.memberAddCommand(), a.memberRemoveCommand(), a.memberReplaceCommand(), a.memberTransferCommand())
	return group
}

func (a *app) memberListCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List the nodes",
		Example: `  coordctl member ls -o json`,
		Args:    argRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.listMembers(cmd.Context(), "member ls", parsePattern(nil))
		},
	}
}

// listMembers prints the members whose id or name matches.
func (a *app) listMembers(ctx context.Context, action string, names namePattern) error {
	var s *coordv1.StatusResponse
	err := a.callAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		s, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		return err
	})
	if err != nil {
		return err
	}
	members := make([]memberJSON, 0, len(s.GetMembers()))
	for _, m := range s.GetMembers() {
		if names.matches(m.GetId()) || names.matches(m.GetName()) {
			members = append(members, newMemberJSON(m))
		}
	}
	if len(members) == 0 && !names.prefix {
		return &failure{action: action, reason: "there is no such member", hint: "see coordctl get members", code: exitNotFound}
	}
	return a.printResult(struct {
		Members []memberJSON `json:"members"`
	}{members}, func(t *table) { memberRows(t, members) })
}

func memberRows(t *table, members []memberJSON) {
	t.row("MEMBER", "PEER", "VOTER", "LEADER", "NAME")
	for _, m := range members {
		t.row(humanize.Quote(m.ID), m.Address, yesNo(m.Voter), yesNo(m.Leader), humanize.QuoteOrDash(m.Name))
	}
}

func (a *app) memberAddCommand() *cobra.Command {
	wait := duration(5 * time.Minute)
	cmd := &cobra.Command{
		Use:   "add [-w DUR] PEER-ADDRESS",
		Short: "Add a new node",
		Long: `Add the node at a peer address, and wait until it has caught up and has a vote. Start
the node first:

  coordd --join 10.0.0.1:7601,10.0.0.2:7601,10.0.0.3:7601 --listen-peer 10.0.0.4:7601 ...

You can repeat the command: it does not change a node that is a member already.

Exit codes:

    0  the node has a vote
    5  refused by the cluster
    6  no node answers
  124  the node was added, but has no vote after -w`,
		Example: `  coordctl member add 10.0.0.4:7601`,
		Args:    argRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.addMember(cmd.Context(), args[0], time.Duration(wait))
		},
	}
	cmd.Flags().VarP(&wait, "wait", "w", "how long to wait for its vote; 0 does not wait")
	return cmd
}

func (a *app) memberRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm NODE",
		Short: "Remove a node for good",
		Long: `Remove a node. To come back, it needs an empty data directory and has to be added as a
new node. A leader hands over first. The cluster refuses if too few of the other nodes
answer.`,
		Example: `  coordctl member rm n3
  coordctl member rm 3f6a09c1d2e4b587
  coordctl member rm 10.0.0.3:7601`,
		Args: argRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, _, err := a.findMember(cmd.Context(), "member rm", args[0], "")
			if err != nil {
				return err
			}
			return a.removeMember(cmd.Context(), "member rm", id)
		},
	}
}

func (a *app) memberReplaceCommand() *cobra.Command {
	wait := duration(5 * time.Minute)
	cmd := &cobra.Command{
		Use:   "replace [-w DUR] NODE PEER-ADDRESS",
		Short: "Replace a node by a new one",
		Long: `Add the new node at PEER-ADDRESS, wait until it has a vote, and remove the old one. If
the new node has the address of the old one, because the old one lost its data, the old
one is removed first. If the command is interrupted, repeat it.`,
		Example: `  coordctl member replace n3 10.0.0.4:7601`,
		Args:    argRange(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.replaceMember(cmd.Context(), args[0], args[1], time.Duration(wait))
		},
	}
	cmd.Flags().VarP(&wait, "wait", "w", "how long to wait for its vote")
	return cmd
}

func (a *app) memberTransferCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "transfer [NODE]",
		Short: "Move the leadership to another node",
		Example: `  coordctl member transfer
  coordctl member transfer n2`,
		Args: argRange(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.transferLeader(cmd.Context(), args)
		},
	}
}

// fetchMembers returns the members of the cluster. It skips nodes that wait to be added, because they
// know none.
func (a *app) fetchMembers(ctx context.Context, action string) ([]*coordv1.Member, error) {
	var s *coordv1.StatusResponse
	err := a.callAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		s, err = coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		if err == nil && len(s.GetMembers()) == 0 {
			return errNotMember
		}
		return err
	})
	return s.GetMembers(), err
}

// findMember finds a member by its id, its peer address or its name. If it is to be replaced by the node at
// an address, that node can have the same name and be a member already.
func (a *app) findMember(ctx context.Context, action, name, replacement string) (id, address string, err error) {
	members, err := a.fetchMembers(ctx, action)
	if err != nil {
		return "", "", err
	}
	for _, m := range members {
		if m.GetId() == name || m.GetPeerAddress() == name {
			return m.GetId(), m.GetPeerAddress(), nil
		}
	}
	m, err := a.findMemberByName(ctx, action+" "+humanize.Quote(name), name, replacement)
	return m.GetId(), m.GetPeerAddress(), err
}

// findMemberByName finds the only member with a name. It asks all members, because two can have the same
// name, such as that of their host. A member whose name nobody knows could have the name too.
func (a *app) findMemberByName(ctx context.Context, action, name, replacement string) (*coordv1.Member, error) {
	targets, err := a.targets()
	if err != nil {
		return nil, err // fetchMembers would have failed
	}
	var named, nameless []*coordv1.Member
	for _, v := range mergeEndpoints(a.survey(ctx, targets, memberWait, nil)) {
		switch {
		case v.member == nil:
		case v.Node == name:
			named = append(named, v.member)
		case v.Node == "":
			nameless = append(nameless, v.member)
		}
	}
	if len(named) > 1 {
		named = slices.DeleteFunc(named, func(m *coordv1.Member) bool { return m.GetPeerAddress() == replacement })
	}
	fail := &failure{action: action, code: exitRefused, hint: "give the id of the one that you mean; see coordctl member ls"}
	switch {
	case len(named) == 0 && len(nameless) > 0:
		fail.reason = "no member is known by this name, but nobody knows the name of " + memberIDs(nameless)
		return nil, fail
	case len(named) == 0:
		return nil, &failure{action: action, reason: "there is no such member", hint: "see coordctl member ls", code: exitNotFound}
	case len(named) > 1:
		fail.reason = fmt.Sprintf("%d members have this name: %s", len(named), memberIDs(named))
		return nil, fail
	case len(nameless) > 0:
		fail.reason = fmt.Sprintf("%s has this name, but may not be the only one: nobody knows the name of %s", named[0].GetId(), memberIDs(nameless))
		return nil, fail
	}
	return named[0], nil
}

func memberIDs(members []*coordv1.Member) string {
	ids := make([]string, len(members))
	for i, m := range members {
		ids[i] = humanize.Quote(m.GetId())
	}
	return strings.Join(ids, " and ")
}

// addMember adds the node at an address and waits for its vote.
func (a *app) addMember(ctx context.Context, address string, wait time.Duration) error {
	action := "member add " + humanize.Quote(address)
	var added *coordv1.Member
	err := a.callAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{PeerAddress: address})
		added = r.GetMember()
		return err
	})
	if err != nil {
		return withOutcomeHint(err)
	}
	id := added.GetId()
	if !added.GetVoter() {
		fmt.Fprintf(a.stderr, "coordctl: %s: node %s is added, and has to catch up\n", action, id)
	}
	if wait > 0 && !added.GetVoter() {
		if err := a.awaitVote(ctx, action, id, wait); err != nil {
			return err
		}
	}
	return a.printText("added " + id + " at " + added.GetPeerAddress() + "\n")
}

// awaitVote waits until a member has a vote.
func (a *app) awaitVote(ctx context.Context, action, id string, wait time.Duration) error {
	limit := time.NewTimer(wait)
	defer limit.Stop()
	for {
		members, err := a.fetchMembers(ctx, action)
		if err == nil && slices.ContainsFunc(members, func(m *coordv1.Member) bool { return m.GetId() == id && m.GetVoter() }) {
			return nil
		}
		select {
		case <-time.After(memberPollInterval):
		case <-limit.C:
			return &failure{
				action: action, reason: "the node is added, but has not caught up within " + humanize.Duration(wait),
				hint: "it gets its vote when it has; its log says what it does", code: exitTimeout,
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// callUntilAnswered repeats a call until a node answers it or --timeout is over. A leader that hands
// over cuts off calls that came through other nodes. The call may be carried out twice.
func (a *app) callUntilAnswered(ctx context.Context, action string, f func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(a.timeout))
	defer cancel()
	maybeDone := false
	for {
		err := a.callAnyNode(ctx, action, f)
		fail, ok := errors.AsType[*failure](err)
		if !ok {
			return err
		}
		maybeDone = maybeDone || fail.maybeDone
		fail.maybeDone = maybeDone
		if fail.code == exitNotFound && maybeDone {
			return nil // an earlier attempt has done it
		}
		if fail.code != exitUnavailable {
			return fail
		}
		select {
		case <-time.After(memberPollInterval):
		case <-ctx.Done():
			return fail
		}
	}
}

func (a *app) removeMember(ctx context.Context, action, id string) error {
	err := a.callUntilAnswered(ctx, action+" "+id, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewClusterServiceClient(conn).RemoveMember(ctx, &coordv1.RemoveMemberRequest{NodeId: id})
		return err
	})
	if err != nil {
		return withOutcomeHint(err)
	}
	return a.printText("removed " + id + "\n")
}

func (a *app) replaceMember(ctx context.Context, old, address string, wait time.Duration) error {
	const action = "member replace"
	id, at, err := a.findMember(ctx, action, old, address)
	if f, ok := errors.AsType[*failure](err); ok && f.code == exitNotFound {
		// An earlier attempt may have removed the old node. What is left is to add the new one.
		return a.addMember(ctx, address, wait)
	}
	if err != nil {
		return err
	}
	if at == address {
		if err := a.checkReplacementWaits(ctx, action, id, address); err != nil {
			return err
		}
		if err := a.removeMember(ctx, action, id); err != nil {
			return err
		}
		return a.addMember(ctx, address, wait)
	}
	if err := a.addMember(ctx, address, wait); err != nil {
		return err
	}
	return a.removeMember(ctx, action, id)
}

// checkReplacementWaits returns an error if no new node waits at the address of a member. Without this
// check the member would be removed, and no node would take its place. If a new node does wait there,
// the cluster refuses to add it, and names the member that has its address.
func (a *app) checkReplacementWaits(ctx context.Context, action, id, address string) error {
	action += " " + humanize.Quote(address)
	waits := false
	err := a.callUntilAnswered(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewClusterServiceClient(conn).AddMember(ctx, &coordv1.AddMemberRequest{PeerAddress: address})
		if waits = errorInfo(err).GetMetadata()[memberKey] == id; waits {
			return nil
		}
		return err
	})
	if err != nil || waits {
		return err
	}
	return &failure{
		action: action, reason: "the address still belongs to the running node " + id, code: exitRefused,
		hint: "stop it, empty its data directory and start it with --join, or start the new node at another address",
	}
}

func (a *app) transferLeader(ctx context.Context, to []string) error {
	action := "member transfer"
	req := &coordv1.TransferLeaderRequest{}
	if len(to) > 0 {
		id, _, err := a.findMember(ctx, action, to[0], "")
		if err != nil {
			return err
		}
		req.NodeId = id
		action += " " + humanize.Quote(to[0])
	}
	var leader string
	err := a.callUntilAnswered(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).TransferLeader(ctx, req)
		leader = r.GetLeaderId()
		return err
	})
	if err != nil {
		return withOutcomeHint(err)
	}
	return a.printText(leader + " leads\n")
}
