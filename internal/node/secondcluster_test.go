package node

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// growInMemory grows a cluster from one node to three voters.
func growInMemory(t *testing.T, memory *hrafttest.Network) []*process {
	t.Helper()
	cfg := memoryConfig(t, 1)
	cfg.Join = []string{cfg.ListenPeer}
	first := startInMemory(t, memory, withoutJoin(cfg))
	first.awaitReady(t)
	first.stop(t)
	first = startInMemory(t, memory, cfg)
	first.awaitReady(t)
	nodes := []*process{first}
	for number := 2; number <= 3; number++ {
		cfg := memoryConfig(t, number)
		cfg.Join = []string{first.peerAddress}
		nodes = append(nodes, startInMemory(t, memory, cfg))
		first.addMember(t, cfg.ListenPeer)
		time.Sleep(3 * time.Second) // until it is promoted
	}
	return nodes
}

func withoutJoin(cfg Config) Config {
	cfg.Join = nil
	return cfg
}

// wantAddRefused checks that a node cannot be added until a member is restarted with the given --join.
func (p *process) wantAddRefused(t *testing.T, address, join string) {
	t.Helper()
	conn := p.dial(t)
	testenv.Eventually(t, func() error { // there may be an election
		_, err := coordv1.NewClusterServiceClient(conn).AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: address})
		if err == nil {
			t.Fatalf("%s was added", address)
		}
		if !strings.Contains(err.Error(), "--join "+join+" and without --bootstrap-expect") {
			return err
		}
		return nil
	})
}

// A member still starts without --join, but the cluster then refuses to grow, even if another node leads.
func TestFollowerThatBootstrapsAlone(t *testing.T) {
	for _, expect := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			memory := hrafttest.NewNetwork()
			nodes := growInMemory(t, memory)
			nodes[0].stop(t)
			time.Sleep(5 * time.Second)
			cfg, fourth := nodes[0].cfg, memoryConfig(t, 4)
			cfg.Join, cfg.BootstrapExpect, fourth.Join = cfg.Join[:expect], expect, []string{nodes[1].peerAddress}
			startInMemory(t, memory, cfg).awaitReady(t)
			startInMemory(t, memory, fourth)
			nodes[1].wantAddRefused(t, fourth.ListenPeer, cfg.ListenPeer+","+nodes[1].peerAddress+","+nodes[2].peerAddress)
		})
	}
}

// With only its own address in --join, a node that has lost its data waits, even during a partition.
func TestGrownNodeDoesNotBootstrapAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		first := growInMemory(t, memory)[0]
		first.stop(t)
		testenv.Must(t, os.RemoveAll(first.cfg.DataDir))
		memory.Partition([]string{"127.0.0.1"}, []string{"127.0.0.2", "127.0.0.3"})
		p := startInMemory(t, memory, first.cfg)
		time.Sleep(time.Minute)
		if err := p.health.ready(); err == nil || !strings.Contains(err.Error(), "--join lists no other node") {
			t.Errorf("the node's readiness is %v", err)
		}
		memory.Heal()
	})
}

// yields reports whether the node exits because of a claim within half a minute of virtual time.
func (p *process) yields(t *testing.T) bool {
	t.Helper()
	select {
	case err := <-p.ended:
		close(p.ended)
		if !errors.Is(err, peer.ErrAddressClaimed) {
			t.Fatalf("the node exited with %v", err)
		}
		return true
	case <-time.After(30 * time.Second):
		return false
	}
}

// The first node loses its disk and its settings, and is partitioned from its former peers while its new cluster reaches some state.
func TestWhenSingleNodeYields(t *testing.T) {
	for name, test := range map[string]struct {
		quorum, awaitRestore, used, restarted bool
		partition                             time.Duration
		yields                                bool
	}{
		"at once":                        {quorum: true, yields: true},
		"at once, without a quorum":      {yields: true},
		"unused for long":                {partition: 2 * time.Minute, yields: true},
		"unused, restarted":              {partition: time.Second, restarted: true, yields: true},
		"just used":                      {quorum: true, used: true, partition: time.Second, yields: true},
		"just used, stale node":          {used: true, partition: time.Second},
		"established":                    {quorum: true, used: true, partition: 2 * time.Minute},
		"established, restarted":         {quorum: true, used: true, partition: 2 * time.Minute, restarted: true},
		"awaiting a restore":             {quorum: true, awaitRestore: true, yields: true},
		"awaiting a restore, stale node": {awaitRestore: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				memory := hrafttest.NewNetwork()
				nodes := growInMemory(t, memory)
				partition := func() { memory.Partition([]string{"127.0.0.1"}, []string{"127.0.0.2", "127.0.0.3"}) }
				nodes[0].stop(t)
				if !test.quorum {
					nodes[1].stop(t)
				}
				time.Sleep(10 * time.Second)
				cfg := withoutJoin(nodes[0].cfg)
				cfg.AwaitRestore = test.awaitRestore
				testenv.Must(t, os.RemoveAll(cfg.DataDir))
				if test.partition > 0 {
					partition()
				}
				p := startInMemory(t, memory, cfg)
				if test.used {
					p.wantSession(t)
				}
				time.Sleep(test.partition)
				if test.restarted {
					p.stop(t)
					p = startInMemory(t, memory, cfg)
				}
				memory.Heal()
				if got := p.yields(t); got != test.yields {
					t.Fatalf("the node yields: %t, want %t", got, test.yields)
				}
				if !test.yields {
					p.log.Await(t, "peer refused") // so it has been called
					return
				}
				if test.partition == 0 && !test.awaitRestore && p.server.Load() != nil {
					t.Error("the node served clients before it yielded")
				}
				partition()
				if !startInMemory(t, memory, cfg).yields(t) {
					t.Error("the node forgot the claim when it restarted")
				}
				memory.Heal()
			})
		})
	}
}

// A member that has merely lost contact must never be told to erase its data.
func TestPartitionedMemberIsNotRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		nodes := growInMemory(t, memory)
		memory.Partition([]string{"127.0.0.1"}, []string{"127.0.0.3"})
		time.Sleep(time.Minute)
		memory.Heal()
		time.Sleep(time.Minute)
		for _, p := range nodes {
			if p.log.Count("removed") > 0 || p.health.ready() != nil {
				t.Errorf("%s: %v", p.cfg.Name, p.health.ready())
			}
		}
	})
}

// A node without a leader polls all addresses that it knows. An empty node there must remain free to join another cluster.
func TestStaleNodeRecruitsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		nodes := growInMemory(t, memory)
		nodes[0].stop(t)
		nodes[1].stop(t)
		first, second := memoryConfig(t, 1), memoryConfig(t, 2)
		first.AwaitRestore, second.Join = true, []string{first.ListenPeer, nodes[2].peerAddress}
		time.Sleep(5 * time.Second)
		restored := startInMemory(t, memory, first)
		time.Sleep(5 * time.Second)
		empty := startInMemory(t, memory, second)
		time.Sleep(time.Minute)
		restored.stop(t)
		first.Join = []string{first.ListenPeer}
		restored = startInMemory(t, memory, first)
		restored.addMember(t, empty.peerAddress)
	})
}

// A member that missed a removal dials the removed member when it restarts. That must not stop a new node at the address.
func TestAddressOfRemovedMemberIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		nodes := growInMemory(t, memory)
		fourth := memoryConfig(t, 4)
		fourth.Join = []string{nodes[0].peerAddress}
		removed := startInMemory(t, memory, fourth)
		nodes[0].addMember(t, fourth.ListenPeer)
		time.Sleep(time.Minute) // until every node has stored the member list
		nodes[1].stop(t)
		_, err := coordv1.NewClusterServiceClient(nodes[0].dial(t)).RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: removed.identity.NodeID()})
		testenv.Must(t, err)
		removed.stop(t)
		time.Sleep(10 * time.Second)

		standalone := startInMemory(t, memory, memoryConfig(t, 4))
		standalone.awaitReady(t)
		startInMemory(t, memory, nodes[1].cfg)
		if standalone.yields(t) {
			t.Fatal("the node yielded to an outdated member list")
		}
		standalone.log.Await(t, "peer refused") // so it has been called
	})
}

// A reinstalled node may have lost its --engine along with its data. Its former peers then call it in etcd's protocol.
func TestRaftNodeYieldsToEtcdMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		p := startInMemory(t, memory, memoryConfig(t, 1))
		p.awaitReady(t)
		conn, err := memory.Dial(t.Context(), "127.0.0.2", p.peerAddress)
		testenv.Must(t, err)
		defer conn.Close()
		_, err = fmt.Fprintf(conn, "GET /raft/stream HTTP/1.1\r\nHost: %s\r\nX-Etcd-Cluster-ID: 1\r\nX-PeerURLs: http://a@127.0.0.2:7601\r\n\r\n", p.peerAddress)
		testenv.Must(t, err)
		if !p.yields(t) {
			t.Error("the node keeps running")
		}
	})
}
