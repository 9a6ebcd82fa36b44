package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
)

// Three nodes ran once without --join, as after the installation of a package. Nobody used their
// clusters, so they form one cluster once they have their --join. The same holds for copies of one
// such node.
func TestUnusedClustersMerge(t *testing.T) {
	t.Parallel() // it mostly waits
	for _, engine := range []string{EngineRaft, EngineEtcd} {
		for _, copied := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, copied %v", engine, copied), func(t *testing.T) {
				t.Parallel()
				testUnusedClustersMerge(t, engine, copied)
			})
		}
	}
}

func testUnusedClustersMerge(t *testing.T, engine string, copied bool) {
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	for i := range cfgs {
		cfgs[i].Engine, cfgs[i].Etcd.Prefix = engine, "coordd/"
		if copied && i > 0 {
			copyDataDir(t, cfgs[0], cfgs[i])
		} else {
			runAlone(t, cfgs[i], false)
		}
	}
	wantOneCluster(t, startNodes(t, cfgs...))
}

// They also form one cluster if they are restarted one after the other, while the rest still run
// alone.
func TestUnusedClustersMergeOneByOne(t *testing.T) {
	t.Parallel() // it mostly waits
	for _, engine := range []string{EngineRaft, EngineEtcd} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			cfgs, ports := threeConfigs(t)
			closePorts(t, ports...)
			nodes := make([]*process, len(cfgs))
			for i := range cfgs {
				cfgs[i].Engine, cfgs[i].Etcd.Prefix = engine, "coordd/"
				alone := cfgs[i]
				alone.Join, alone.BootstrapExpect = nil, 0
				nodes[i] = startNodes(t, alone)[0]
				nodes[i].awaitReady(t)
			}
			for i, last := 0, len(cfgs)-1; i <= last; i++ {
				nodes[i].stop(t)
				nodes[i] = startNodes(t, cfgs[i])[0]
				if i < last {
					nodes[i].log.Await(t, cfgs[last].ListenPeer+": has formed its own cluster")
				}
			}
			wantOneCluster(t, nodes)
		})
	}
}

// A node may have stopped right after it formed its cluster, before it had a log. That cluster is
// unused too.
func TestClustersWithoutLogMerge(t *testing.T) {
	t.Parallel() // it mostly waits
	for _, engine := range []string{EngineRaft, EngineEtcd} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			cfgs, ports := threeConfigs(t)
			closePorts(t, ports...)
			for i := range cfgs {
				cfgs[i].Engine, cfgs[i].Etcd.Prefix = engine, "coordd/"
				id, err := peer.OpenIdentity(cfgs[i].DataDir)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := peer.Form(t.Context(), peer.FormConfig{Identity: id, Address: cfgs[i].ListenPeer}); err != nil {
					t.Fatal(err)
				}
				if err := id.Close(); err != nil {
					t.Fatal(err)
				}
			}
			wantOneCluster(t, startNodes(t, cfgs...))
		})
	}
}

// Three nodes whose clusters were used accept no clients once they have the same --join. The
// reported commands make them one cluster with the data of the first node.
func TestUsedClustersAreClosed(t *testing.T) {
	t.Parallel() // it mostly waits
	for _, engine := range []string{EngineRaft, EngineEtcd} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			testUsedClusters(t, engine)
		})
	}
}

func testUsedClusters(t *testing.T, engine string) {
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	for i := range cfgs {
		cfgs[i].Engine, cfgs[i].Etcd.Prefix = engine, "coordd/"
		runAlone(t, cfgs[i], true)
	}
	nodes := startNodes(t, cfgs...)
	for i, n := range nodes {
		other := cfgs[(i+1)%3].ListenPeer
		n.wantBlocked(t, "--join names nodes of other clusters", other, "remove its data directory")
	}
	kept := nodes[0].status(t).GetClusterId()
	// The nodes restart one by one, because the conflict would end if nothing ran at both addresses.
	for i := 1; i < 3; i++ {
		nodes[i].stop(t)
		if err := os.RemoveAll(cfgs[i].DataDir); err != nil {
			t.Fatal(err)
		}
		nodes[i] = startNodes(t, cfgs[i])[0]
		nodes[0].wantBlocked(t, "are waiting to be added", "member add "+cfgs[i].ListenPeer)
	}
	nodes[0].wantBlocked(t, "are waiting to be added", "coordctl --endpoints "+cfgs[0].ListenClient+" member add "+cfgs[1].ListenPeer,
		"member add "+cfgs[2].ListenPeer)
	nodes[0].addMember(t, cfgs[1].ListenPeer)
	nodes[0].addMember(t, cfgs[2].ListenPeer)
	wantOneCluster(t, nodes)
	if now := nodes[2].status(t).GetClusterId(); now != kept {
		t.Errorf("the cluster is %s, but the data of cluster %s were kept", now, kept)
	}
}

// A node whose cluster was used accepts no clients while two fresh nodes in its --join are not
// members, because clients may know the addresses of all three.
func TestUsedClusterBesideFreshNodes(t *testing.T) {
	t.Parallel() // it mostly waits
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	runAlone(t, cfgs[0], true)
	nodes := startNodes(t, cfgs...)
	nodes[0].wantBlocked(t, "are waiting to be added", cfgs[1].ListenPeer, cfgs[2].ListenPeer)
	nodes[0].addMember(t, cfgs[1].ListenPeer)
	nodes[0].addMember(t, cfgs[2].ListenPeer)
	wantOneCluster(t, nodes)
}

// Copies of a used data directory have the same node id and cluster id. The nodes find out by their
// process ids.
func TestCopiesAreClosed(t *testing.T) {
	t.Parallel() // it mostly waits
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	runAlone(t, cfgs[0], true)
	copyDataDir(t, cfgs[0], cfgs[1])
	copyDataDir(t, cfgs[0], cfgs[2])
	nodes := startNodes(t, cfgs...)
	for i, n := range nodes {
		n.wantBlocked(t, "copies of this data directory", cfgs[(i+1)%3].ListenPeer, "remove its data directory")
	}
	nodes[1].stop(t)
	nodes[2].stop(t)
	nodes[0].awaitReady(t) // no node runs at the other addresses any more
}

// A cluster that shrank to one member accepts clients, whatever runs at the addresses in its old
// --join.
func TestShrunkClusterServes(t *testing.T) {
	t.Parallel() // it mostly waits
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	nodes := startNodes(t, cfgs...)
	wantOneCluster(t, nodes)
	api := coordv1.NewClusterServiceClient(nodes[0].dial(t))
	for _, n := range nodes[1:] {
		id := n.status(t).GetNodeId()
		testenv.Eventually(t, func() error {
			_, err := api.RemoveMember(t.Context(), &coordv1.RemoveMemberRequest{NodeId: id})
			if status.Code(err) == codes.NotFound { // an earlier attempt has lost only its answer
				return nil
			}
			return err
		})
	}
	for i, n := range nodes {
		n.stop(t)
		if i == 0 {
			continue
		}
		if err := os.RemoveAll(cfgs[i].DataDir); err != nil {
			t.Fatal(err)
		}
	}
	nodes = startNodes(t, cfgs...)
	nodes[1].log.Await(t, "to be added; run: coordctl member")
	nodes[0].awaitReady(t)
	nodes[0].wantSession(t)
}

// A cluster grows from one node to three as described in docs/operations.md. The address of the first
// node has changed since it formed the cluster.
func TestGrowFromOne(t *testing.T) {
	t.Parallel() // it mostly waits
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	before := cfgs[0]
	before.AdvertisePeer = "localhost" + cfgs[0].ListenPeer[strings.LastIndex(cfgs[0].ListenPeer, ":"):]
	runAlone(t, before, true)
	cfgs[0].Join, cfgs[0].BootstrapExpect = nil, 0
	cfgs[1].BootstrapExpect, cfgs[2].BootstrapExpect = 0, 0
	first := startNodes(t, cfgs[0])[0]
	first.awaitReady(t)
	nodes := append([]*process{first}, startNodes(t, cfgs[1:]...)...)
	first.wantAddRefused(t, cfgs[1].ListenPeer, cfgs[0].ListenPeer)
	first.stop(t)
	cfgs[0].Join = []string{cfgs[0].ListenPeer}
	first = startNodes(t, cfgs[0])[0]
	nodes[0] = first
	for _, n := range nodes[1:] {
		n.log.Await(t, "coordctl member add "+n.peerAddress)
		first.wantSession(t) // while the other node waits
		first.addMember(t, n.peerAddress)
	}
	wantOneCluster(t, nodes)
	testenv.Eventually(t, func() error {
		for _, m := range nodes[2].status(t).GetMembers() {
			if m.GetId() == first.status(t).GetNodeId() && m.GetPeerAddress() != cfgs[0].ListenPeer {
				return fmt.Errorf("the other nodes still have address %s for the first node", m.GetPeerAddress())
			}
		}
		return nil
	})
	if _, err := os.Stat(filepath.Join(cfgs[0].DataDir, "raft")); err != nil {
		t.Error(err)
	}
}

// A node whose cluster was used is told to join a cluster of several nodes. It reports that its own
// data prevent that.
func TestUsedClusterBesideFormedCluster(t *testing.T) {
	t.Parallel() // it mostly waits
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports...)
	formed := startNodes(t, cfgs...)
	wantOneCluster(t, formed)
	late, ports4 := localConfig(t, "n4")
	closePorts(t, ports4)
	runAlone(t, late, true)
	late.Join = cfgs[0].Join
	n := startNodes(t, late)[0]
	n.wantBlocked(t, "--join names nodes of another cluster", "rm -r "+late.DataDir)
	n.stop(t)
	if err := os.RemoveAll(late.DataDir); err != nil {
		t.Fatal(err)
	}
	n = startNodes(t, late)[0]
	n.log.Await(t, "coordctl member add "+late.ListenPeer)
	formed[0].addMember(t, late.ListenPeer)
	n.awaitReady(t)
}
