package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/jepsen-lite/rig"
)

// partition returns the rule of a link that silently drops everything.
func partition() rig.Rule { return rig.Rule{Loss: 1} }

// A linkChooser returns the links that a fault affects, and the target for the report.
type linkChooser func(h *harness, r *rand.Rand, leader string) (links []rig.Link, target string)

func networkFaults() []fault {
	drop := func(*rand.Rand) rig.Rule { return partition() }
	all := []fault{
		networkFault("halves", 1, betweenHalves, drop),
		networkFault("leader alone", 1, aroundLeader, drop),
		networkFault("leader sends nothing", 1, fromLeader, drop),
		networkFault("leader hears nothing", 1, toLeader, drop),
		networkFault("bridge", 1, besidesBridge, drop),
		networkFault("leader cut from clients", 1, leaderToClients, drop),
		networkFault("loss", 1, allLinks, func(r *rand.Rand) rig.Rule { return rig.Rule{Loss: 0.05 + 0.45*r.Float64()} }),
		networkFault("delay and jitter", 1, allLinks, func(r *rand.Rand) rig.Rule {
			return rig.Rule{Delay: time.Duration(1+r.IntN(40)) * time.Millisecond, Jitter: time.Duration(1+r.IntN(40)) * time.Millisecond}
		}),
		networkFault("reorder", 1, allLinks, func(*rand.Rand) rig.Rule { return rig.Rule{Reorder: 0.2} }),
		networkFault("duplicate", 1, allLinks, func(*rand.Rand) rig.Rule { return rig.Rule{Duplicate: 0.3} }),
		networkFault("held and released late", 2, aroundLeader, func(r *rand.Rand) rig.Rule {
			return rig.Rule{Hold: randomDuration(r, seconds(1, 4))}
		}),
		networkFault("slow link", 1, aroundOneNode, func(*rand.Rand) rig.Rule { return rig.Rule{Rate: 200 << 10} }),
	}
	ring := networkFault("ring of majorities", 1, func(h *harness, _ *rand.Rand, _ string) ([]rig.Link, string) {
		return rig.Ring(h.nodeNames()), "each node reaches only its two neighbours"
	}, drop)
	ring.unavailable = func(h *harness) string {
		if len(h.cluster.Nodes()) < 5 {
			return "needs five nodes"
		}
		return ""
	}
	return append(all, ring, fault{kind: "network: flapping", lasts: seconds(2, 4), inject: flapLeader})
}

// networkFault returns a fault that sets a rule on some links, for 1 to 3 seconds times the factor.
func networkFault(name string, factor float64, choose linkChooser, rule func(*rand.Rand) rig.Rule) fault {
	return fault{
		kind: "network: " + name, lasts: seconds(factor, 3*factor),
		unavailable: func(h *harness) string {
			if missing := h.network.Unsupported(rule(rand.New(rand.NewPCG(0, 0)))); missing != nil {
				return "proxies cannot make " + strings.Join(missing, ", ")
			}
			return ""
		},
		inject: func(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
			leader, err := h.leader(ctx)
			if err != nil {
				return "", nothingToEnd, err
			}
			links, target := choose(h, r, leader.Name)
			links = h.withEtcd(links)
			err = h.network.Set(rule(r), links...)
			return target, h.healLinks(links), err
		},
	}
}

func (h *harness) healLinks(links []rig.Link) endFunc {
	return func(context.Context) error { return h.network.Set(rig.Rule{}, links...) }
}

// betweenHalves divides the nodes and the clients at random.
func betweenHalves(h *harness, r *rand.Rand, _ string) ([]rig.Link, string) {
	nodes := h.nodeNames()
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	a, b := nodes[:len(nodes)/2], nodes[len(nodes)/2:]
	for _, c := range h.clientNames() {
		if r.IntN(2) == 0 {
			a = append(slices.Clip(a), c)
		} else {
			b = append(slices.Clip(b), c)
		}
	}
	return rig.Between(a, b), fmt.Sprintf("%s | %s", strings.Join(a, " "), strings.Join(b, " "))
}

// aroundLeader partitions the leader from the other nodes and, half of the time, from the clients too.
// Clients that can still reach the node continue to treat it as the leader.
func aroundLeader(h *harness, r *rand.Rand, leader string) ([]rig.Link, string) {
	others := h.nodesExcept(leader)
	if r.IntN(2) == 0 {
		return rig.LinksOf(leader, others), leader + " from the nodes"
	}
	return rig.LinksOf(leader, append(others, h.clientNames()...)), leader + " from nodes and clients"
}

func fromLeader(h *harness, _ *rand.Rand, leader string) ([]rig.Link, string) {
	return rig.OneWay([]string{leader}, h.nodesExcept(leader)), leader
}

func toLeader(h *harness, _ *rand.Rand, leader string) ([]rig.Link, string) {
	return rig.OneWay(h.nodesExcept(leader), []string{leader}), leader
}

// besidesBridge leaves only one node connected to all others.
func besidesBridge(h *harness, r *rand.Rand, _ string) ([]rig.Link, string) {
	bridge := pickOne(r, h.nodeNames())
	return rig.Bridge(bridge, h.nodeNames()), "only " + bridge + " reaches all others"
}

func leaderToClients(h *harness, _ *rand.Rand, leader string) ([]rig.Link, string) {
	return rig.LinksOf(leader, h.clientNames()), leader
}

func aroundOneNode(h *harness, r *rand.Rand, _ string) ([]rig.Link, string) {
	node := pickOne(r, h.nodeNames())
	return rig.LinksOf(node, h.nodesExcept(node)), node
}

func allLinks(h *harness, _ *rand.Rand, _ string) ([]rig.Link, string) {
	return rig.Among(append(h.nodeNames(), h.clientNames()...)), "all"
}

// flapLeader cuts the leader off from the other nodes and connects it again, every 200 ms.
func flapLeader(ctx context.Context, h *harness, _ *rand.Rand) (string, endFunc, error) {
	leader, err := h.leader(ctx)
	if err != nil {
		return "", nothingToEnd, err
	}
	links := h.withEtcd(rig.LinksOf(leader.Name, h.nodesExcept(leader.Name)))
	flapCtx, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- h.flap(flapCtx, links) }()
	return leader.Name, func(context.Context) error {
		stop()
		return <-done
	}, nil
}

// flap runs until ctx ends, and leaves the links healthy.
func (h *harness) flap(ctx context.Context, links []rig.Link) error {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for rule := partition(); ; {
		if err := h.network.Set(rule, links...); err != nil {
			return err
		}
		select {
		case <-tick.C:
			if rule.Loss == 0 {
				rule = partition()
			} else {
				rule = rig.Rule{}
			}
		case <-ctx.Done():
			return h.network.Set(rig.Rule{}, links...)
		}
	}
}
