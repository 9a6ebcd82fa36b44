package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/membership"
	"coordd.dev/raftstore"
)

// This file contains the checks that keep a membership change from stopping or splitting the cluster.

// checkNoneBootstraps returns an error if the new node p or a reachable member would bootstrap a second cluster after
// losing its data. During a partition, nothing could stop that cluster from granting locks that are held.
//
// It ignores the members' settings while a voter has failed. The new node is then a repair, and restarting a member to
// change its settings could cost the cluster its quorum.
func (c *cluster) checkNoneBootstraps(ctx context.Context, action string, p *membership.Peer, members []raftstore.Member) error {
	var names, join []string
	peers := c.members.AskMembers(ctx, members)
	for _, m := range members {
		address, alone := membership.AddressOf(m), peers[m.ID].BootstrapsAlone
		if m.ID == c.cfg.NodeID {
			// The configuration of a single-node cluster does not follow an address change.
			address, alone = cmp.Or(c.cfg.Heard(m.ID), address), c.cfg.BootstrapsAlone
		}
		if join = append(join, address); alone {
			names = append(names, c.nameOf(m.ID))
		}
	}
	if len(names) > 0 && len(c.members.Probe(ctx, votersOf(members)...)) > 0 {
		names = nil
	}
	if p.BootstrapsAlone {
		names = append(names, "the new node")
	}
	if len(names) == 0 {
		return nil
	}
	// List only current members. If the --join of a single node lists other nodes, it discards an unused cluster, and
	// rejects the clients of a used one.
	slices.Sort(join)
	return apierror.Unfit(action, strings.Join(names, " and ")+" would bootstrap a second cluster after losing its data",
		"restart it with exactly --join "+shell.Quote(strings.Join(slices.Compact(join), ","))+" and without --bootstrap-expect, then retry. "+
			"In Kubernetes, change these arguments in the StatefulSet, and delete the pod if it does not restart")
}

// checkQuorumWithout returns an error if too few of the other voters can store entries to do without the given one.
func (c *cluster) checkQuorumWithout(ctx context.Context, action, id string, members []raftstore.Member) error {
	voters := slices.DeleteFunc(votersOf(members), func(m raftstore.Member) bool { return m.ID == id })
	if len(voters) == 0 {
		return apierror.Unfit(action, "no other member is a voter", "add a member and wait until it becomes a voter")
	}
	failures := c.members.Probe(ctx, voters...)
	if 2*len(failures) < len(voters) {
		return nil
	}
	var reasons []string
	for _, m := range voters {
		if err := failures[m.ID]; err != nil {
			reasons = append(reasons, fmt.Sprintf("%s is %v", c.nameOf(m.ID), err))
		}
	}
	return apierror.Unfit(action, fmt.Sprintf("the cluster would lose its quorum: %d voters would remain, but %s", len(voters), strings.Join(reasons, ", and ")),
		"repair or replace the failed voters first")
}

// checkCanLead returns an error if a voter cannot store entries. etcd would suspend all writes while it waits for
// such a voter to take over.
func (c *cluster) checkCanLead(ctx context.Context, action string, m raftstore.Member) error {
	if c.cfg.Ask == nil {
		return nil
	}
	if err := c.members.Probe(ctx, m)[m.ID]; err != nil {
		return apierror.Unfit(action, fmt.Sprintf("the member is %v, so the leader is unchanged", err), "see coordctl status")
	}
	return nil
}

func votersOf(members []raftstore.Member) []raftstore.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m raftstore.Member) bool { return !m.Voter })
}

// nameOf returns a member's name, or its id if the name is unknown.
func (c *cluster) nameOf(id string) string {
	if id == c.cfg.NodeID {
		return cmp.Or(c.cfg.NodeName, id)
	}
	return cmp.Or(c.cfg.Contact(id).Name, id)
}
