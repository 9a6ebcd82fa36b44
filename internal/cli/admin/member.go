package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

func memberCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "member",
		Short: "List, add, remove or replace nodes, or transfer leadership",
		Long: `List, add, remove or replace nodes, or transfer leadership.

To add a node, start it with --join set to the cluster's peer addresses, then run
"coordctl member add". The node becomes a voter once it catches up. You can refer to a
member by its ID, peer address or name, as shown by "coordctl member ls".`,
		Example: `  coordctl member ls
  coordctl member add 10.0.0.4:7601
  coordctl member replace 3f6a09c1d2e4b587 10.0.0.4:7601`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(memberListCommand(a), memberAddCommand(a), memberRemoveCommand(a), memberReplaceCommand(a), memberTransferCommand(a))
	return group
}

func memberListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List cluster members",
		Example: `  coordctl member ls -o json`,
		Args:    app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return ListMembers(cmd.Context(), a, "member ls", app.ParsePattern(nil))
		},
	}
}

// ListMembers prints the members whose id or name matches.
func ListMembers(ctx context.Context, a *app.App, action string, names app.NamePattern) error {
	all, err := fetchMembers(ctx, a, action)
	if err != nil {
		return err
	}
	members := make([]memberJSON, 0, len(all))
	for _, m := range all {
		if names.Matches(m.GetId()) || names.Matches(m.GetName()) {
			members = append(members, newMemberJSON(m))
		}
	}
	if len(members) == 0 && !names.Prefix {
		return &app.Failure{Action: action, Reason: "there is no such member", Hint: "see coordctl get members", Code: app.ExitNotFound}
	}
	return a.PrintResult(struct {
		Members []memberJSON `json:"members"`
	}{members}, func(t *app.Table) { memberRows(t, members) })
}

func memberRows(t *app.Table, members []memberJSON) {
	t.Row("MEMBER", "PEER", "VOTER", "LEADER", "NAME")
	for _, m := range members {
		t.Row(display.Quote(m.ID), m.Address, yesNo(m.Voter), yesNo(m.Leader), display.QuoteOrDash(m.Name))
	}
}

func memberAddCommand(a *app.App) *cobra.Command {
	wait := app.Duration(5 * time.Minute)
	cmd := &cobra.Command{
		Use:   "add [-w DUR] PEER-ADDRESS",
		Short: "Add a new node",
		Long: `Add the node at PEER-ADDRESS to the cluster, and wait for it to catch up and become a
voter. Start the node first:

  coordd --join 10.0.0.1:7601,10.0.0.2:7601,10.0.0.3:7601 --listen-peer 10.0.0.4:7601 ...

The command is idempotent: adding an existing member has no effect. Unless a voter has
failed, it is rejected while a member runs without --join or with --bootstrap-expect 1; the
error says how to restart that member.

Exit codes:

    0  the node is a voter
    5  rejected by the cluster
    6  cluster unavailable
   76  outcome unknown
  124  timed out (-w); the node was added but is not a voter yet`,
		Example: `  coordctl member add 10.0.0.4:7601`,
		Args:    app.ArgRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return addMember(cmd.Context(), a, args[0], time.Duration(wait))
		},
	}
	cmd.Flags().VarP(&wait, "wait", "w", "how long to wait for the node to become a voter; 0 disables waiting")
	return cmd
}

func memberRemoveCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "rm NODE",
		Short: "Permanently remove a node",
		Long: `Permanently remove a node. If the node is the leader, it transfers leadership first. The
request is rejected if too few of the other voters can store log entries. To bring a removed
node back, empty its data directory and add it as a new node.

If NODE is not a member, for example because it was already removed, the command exits with 3.`,
		Example: `  coordctl member rm n3
  coordctl member rm 3f6a09c1d2e4b587
  coordctl member rm 10.0.0.3:7601`,
		Args: app.ArgRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, _, err := findMember(cmd.Context(), a, "member rm", args[0], "")
			if err != nil {
				return err
			}
			return removeMember(cmd.Context(), a, "member rm", id)
		},
	}
}

func memberReplaceCommand(a *app.App) *cobra.Command {
	wait := app.Duration(5 * time.Minute)
	cmd := &cobra.Command{
		Use:   "replace [-w DUR] NODE PEER-ADDRESS",
		Short: "Replace a node with a new one",
		Long: `Add the node at PEER-ADDRESS, wait for it to become a voter, then remove NODE. Both nodes
can have the same address, as when a node is rebuilt after losing its data.

If the command is interrupted, run it again. If NODE is not a member, nothing changes: the
command exits with 3, or with 0 if the replacement is already complete. If PEER-ADDRESS
belongs to another voter, nothing changes either, and the command exits with 5. If that
voter is the new node, finish with "coordctl member rm NODE".`,
		Example: `  coordctl member replace n3 10.0.0.4:7601`,
		Args:    app.ArgRange(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return replaceMember(cmd.Context(), a, args[0], args[1], time.Duration(wait))
		},
	}
	cmd.Flags().VarP(&wait, "wait", "w", "how long to wait for the new node to become a voter")
	return cmd
}

func memberTransferCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer [NODE]",
		Short: "Transfer leadership to another node",
		Example: `  coordctl member transfer
  coordctl member transfer n2`,
		Args: app.ArgRange(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return transferLeader(cmd.Context(), a, args)
		},
	}
}

// fetchMembers returns the cluster's members, as listed by a ready node if there is one. A node that is waiting to be
// added has no member list, and the list of a removed or partitioned node is out of date.
func fetchMembers(ctx context.Context, a *app.App, action string) (members []*coordv1.Member, err error) {
	err = a.CallAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		switch {
		case err != nil:
			return err
		case s.GetReady() && len(s.GetMembers()) > 0:
			members = s.GetMembers()
			return nil
		case len(members) == 0:
			members = s.GetMembers()
		}
		return app.ErrNotMember
	})
	if len(members) > 0 {
		return members, nil
	}
	return nil, err
}

// findMember looks up a member by ID, peer address or name. If the member is being replaced, replacement
// is the new node's address. The new node may have the same name, and may already be a member.
func findMember(ctx context.Context, a *app.App, action, name, replacement string) (id, address string, err error) {
	members, err := fetchMembers(ctx, a, action)
	if err != nil {
		return "", "", err
	}
	// Two members can share an address: the old member, marked as having vacated it, and its replacement.
	// When replacing a member, prefer the old one.
	addresses := []string{name, name + replacedMark}
	if replacement != "" {
		slices.Reverse(addresses)
	}
	for _, address := range addresses {
		for _, m := range members {
			if name != "" && (m.GetId() == name || m.GetPeerAddress() == address) {
				return m.GetId(), m.GetPeerAddress(), nil
			}
		}
	}
	m, err := findMemberByName(ctx, a, action+" "+display.Quote(name), name, replacement)
	return m.GetId(), m.GetPeerAddress(), err
}

// findMemberByName finds the only member with the given name. It queries all members, because two of them can
// share a name, such as their host name. It fails if a member's name is unknown, because that member might
// match too. The exception is a replacement node that is still starting.
func findMemberByName(ctx context.Context, a *app.App, action, name, replacement string) (*coordv1.Member, error) {
	nodes, err := surveyMembers(ctx, a)
	if err != nil {
		return nil, err
	}
	var named, nameless []*coordv1.Member
	for _, v := range nodes {
		switch {
		case name == "": // an empty name, as from an unset shell variable, must not match members whose name is unknown
		case v.Node == name:
			named = append(named, v.member)
		case v.Node == "" && (v.member.GetPeerAddress() != replacement || v.member.GetVoter()): // a replacement may still be starting
			nameless = append(nameless, v.member)
		}
	}
	if len(named) > 1 {
		named = slices.DeleteFunc(named, func(m *coordv1.Member) bool { return m.GetPeerAddress() == replacement })
	}
	fail := &app.Failure{Action: action, Code: app.ExitRefused, Hint: "specify the member by ID; see coordctl member ls"}
	switch {
	case len(named) == 0 && len(nameless) > 0:
		fail.Reason = "no member is known by this name, but coordctl cannot determine the name of " + memberIDs(nameless)
		return nil, fail
	case len(named) == 0:
		return nil, &app.Failure{Action: action, Reason: "there is no such member", Hint: "see coordctl member ls", Code: app.ExitNotFound}
	case len(named) > 1:
		fail.Reason = fmt.Sprintf("%d members have this name: %s", len(named), memberIDs(named))
		return nil, fail
	case len(nameless) > 0:
		fail.Reason = fmt.Sprintf("the name might be ambiguous: it matches %s, but coordctl cannot determine the name of %s", named[0].GetId(), memberIDs(nameless))
		return nil, fail
	}
	return named[0], nil
}

// surveyMembers returns the state of each member.
func surveyMembers(ctx context.Context, a *app.App) ([]nodeJSON, error) {
	targets, err := a.Targets()
	if err != nil {
		return nil, err
	}
	nodes := mergeEndpoints(surveyNodes(ctx, a, targets, a.ConnectTimeout(), memberWait, nil))
	return slices.DeleteFunc(nodes, func(v nodeJSON) bool { return v.member == nil }), nil
}

func memberIDs(members []*coordv1.Member) string {
	ids := make([]string, len(members))
	for i, m := range members {
		ids[i] = display.Quote(m.GetId())
	}
	return strings.Join(ids, " and ")
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
