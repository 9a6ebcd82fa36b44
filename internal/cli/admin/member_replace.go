package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	// memberKey is the error metadata key that identifies the member that already uses an address.
	memberKey = "member"

	// replacedMark is appended to a member's peer address when it vacates the address for its replacement.
	replacedMark = "#replaced"
)

// replaceMember replaces the member old with the node at an address.
//
// Each step is idempotent, and the old member is removed last. A rerun therefore finds either the old member or the
// new one. If it finds neither, the arguments are wrong.
func replaceMember(ctx context.Context, a *app.App, old, address string, wait time.Duration) error {
	const command = "member replace"
	action := command + " " + display.Quote(old)
	if wait <= 0 {
		return &app.Failure{Action: action, Reason: "-w is 0, but the new node must become a voter first", Hint: "omit -w", Code: app.ExitUsage}
	}
	id, oldAddress, err := findMember(ctx, a, command, old, address)
	var added *coordv1.Member
	switch {
	case err == nil:
		added, err = addReplacement(ctx, a, action, id, oldAddress, address)
	case app.AsFailure(err).Code == app.ExitNotFound && old != "":
		added, err = findReplacement(ctx, a, action, address)
	}
	switch {
	case err != nil:
		return err
	case added.GetId() == old:
		return &app.Failure{
			Action: action, Reason: "the address still belongs to the running node " + old, Code: app.ExitRefused,
			Hint: "a node cannot replace itself, so check both arguments against coordctl member ls",
		}
	case id == "" || id == added.GetId(): // a replacement can inherit the name and the address
		if err := checkNoLeftover(ctx, a, action, added); err != nil {
			return err
		}
		fmt.Fprintf(a.Stderr, "coordctl: %s: nothing to remove: node %s at %s is already a member, and no other member matches\n",
			action, added.GetId(), added.GetPeerAddress())
		return finishAdd(ctx, a, action, added, wait)
	case added.GetVoter() && added.GetPeerAddress() != strings.TrimSuffix(oldAddress, replacedMark):
		// The member list looks the same after an interrupted replacement and for a mistyped address.
		return &app.Failure{
			Action: action, Code: app.ExitRefused,
			Reason: fmt.Sprintf("node %s at %s is already a voter, so the cluster would shrink", added.GetId(), added.GetPeerAddress()),
			Hint:   "check the address. If this is the new node, finish the replacement with: coordctl member rm " + shell.Operand(id),
		}
	}
	if err := finishAdd(ctx, a, action, added, wait); err != nil {
		fmt.Fprintf(a.Stderr, "coordctl: %s: node %s was not removed; once the new node is a voter, run: coordctl member rm %s\n",
			action, id, shell.Operand(id))
		return err
	}
	return removeMember(ctx, a, command, id)
}

// addReplacement adds the node at address. If the old member is using that address, addReplacement first
// makes it vacate the address.
func addReplacement(ctx context.Context, a *app.App, action, oldID, oldAddress, address string) (*coordv1.Member, error) {
	added, err := requestAdd(ctx, a, action, address, "")
	if err == nil || rpcerror.Info(app.AsFailure(err).Err).GetMetadata()[memberKey] != oldID {
		return added, err
	}
	if _, err := requestAdd(ctx, a, action, oldAddress+replacedMark, oldID); err != nil {
		return nil, err
	}
	return requestAdd(ctx, a, action, address, "")
}

// findReplacement returns the member that runs at an address, without adding a new member. It asks the leader to
// match the address to a member, because the member list may spell the address differently.
func findReplacement(ctx context.Context, a *app.App, action, address string) (*coordv1.Member, error) {
	members, err := fetchMembers(ctx, a, action)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		if found, err := requestAdd(ctx, a, action, address, m.GetId()); !isUnfit(err) {
			return found, err
		}
	}
	return nil, &app.Failure{
		Action: action, Reason: "there is no such member", Code: app.ExitNotFound,
		Hint: "use an ID, name or peer address from coordctl member ls. If the old node was already removed, run: coordctl member add " + shell.Operand(address),
	}
}

// checkNoLeftover returns an error if a replacement seems to have left the old member in the cluster. The
// cluster keeps no record of former members, so a mistyped name is indistinguishable from the name of a
// removed member. checkNoLeftover therefore looks for the signs of an unfinished replacement of a failed
// node: an even number of members, one of which is down.
func checkNoLeftover(ctx context.Context, a *app.App, action string, added *coordv1.Member) error {
	nodes, err := surveyMembers(ctx, a)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(nodes, func(v nodeJSON) bool {
		return v.response == nil && !v.heardByLeader && v.member.GetId() != added.GetId()
	})
	if i < 0 || len(nodes)%2 == 1 {
		return nil
	}
	return &app.Failure{
		Action: action, Reason: "there is no such member to remove, but member " + nodes[i].member.GetId() + " is not responding",
		Hint: "if you meant that member, specify its ID; see coordctl member ls", Code: app.ExitNotFound,
	}
}

func isUnfit(err error) bool {
	return err != nil && rpcerror.ReasonOf(app.AsFailure(err).Err) == coordv1.Reason_REASON_UNFIT
}
