package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// formInMemory starts a cluster of three nodes, and lets it run until they have stored their membership.
func formInMemory(t *testing.T, memory *hrafttest.Network) (nodes []*process) {
	t.Helper()
	for number := 1; number <= 3; number++ {
		cfg := memoryConfig(t, number)
		cfg.Join, cfg.BootstrapExpect = []string{"127.0.0.1:2", "127.0.0.2:2", "127.0.0.3:2"}, 3
		nodes = append(nodes, startInMemory(t, memory, cfg))
	}
	time.Sleep(30 * time.Second)
	nodes[0].wantSession(t)
	return nodes
}

// wantUnready checks that the node is still running after half a minute, and why it is not ready.
func (p *process) wantUnready(t *testing.T, why string) {
	t.Helper()
	time.Sleep(30 * time.Second)
	synctest.Wait()
	if err := p.health.ready(); len(p.ended) > 0 || err == nil || !strings.Contains(err.Error(), why) {
		t.Fatalf("node %s has exited: %v; its readiness is %v, want %q", p.cfg.Name, len(p.ended) > 0, err, why)
	}
}

// awaitExit returns the error with which the node exits by itself.
func (p *process) awaitExit() error {
	defer close(p.ended)
	return <-p.ended
}

func endMarkOf(p *process) string { return filepath.Join(p.identity.RaftDir(), "written") }

// If all nodes have the same fault, none gives up its identity. They wait until an operator has repaired enough of them,
// and the rest then heal by themselves.
func TestSameDamageOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		nodes := formInMemory(t, memory)
		restart := func(i int) {
			nodes[i].stop(t)
			nodes[i] = startInMemory(t, memory, nodes[i].cfg)
		}
		var ids, files []string
		for _, p := range nodes {
			p.stop(t)
			ids, files = append(ids, p.identity.NodeID()), append(files, endMarkOf(p))
			testenv.Must(t, os.Rename(endMarkOf(p), endMarkOf(p)+".moved"))
		}
		for i := range nodes {
			restart(i)
		}
		for i := range nodes {
			nodes[i].wantUnready(t, "written is missing; waiting for the other members")
			testenv.Must(t, os.Rename(files[i]+".moved", files[i]))
			restart(i)
			nodes[i].wantUnready(t, "an earlier run found") // the files are valid again, but the mark remains
		}
		for i := range 2 {
			testenv.Must(t, os.Remove(damageMark(filepath.Dir(files[i]))))
			restart(i)
		}
		if err := nodes[2].awaitExit(); !errors.Is(err, hraft.ErrDamaged) || !strings.Contains(err.Error(), "it will rejoin as node") {
			t.Fatalf("the third node exited with %v", err)
		}
		restart(2)
		for i, p := range nodes {
			p.awaitReady(t)
			if kept := p.identity.NodeID() == ids[i]; kept != (i < 2) || !p.replica.State().Used {
				t.Errorf("node %s has kept its id: %v; its state is %+v", p.cfg.Name, kept, p.replica.State())
			}
		}
	})
}

// A damaged node finds the quorum even if a member has moved while it was down.
func TestDamagedNodeFindsMovedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		nodes := formInMemory(t, memory)
		nodes[2].stop(t)
		testenv.Must(t, os.Remove(endMarkOf(nodes[2])))
		nodes[1].stop(t)
		moved := nodes[1].cfg
		moved.ListenPeer = "127.0.0.4:2"
		startInMemory(t, memory, moved).awaitReady(t)
		damaged := startInMemory(t, memory, nodes[2].cfg)
		if time.Sleep(time.Minute); len(damaged.ended) == 0 {
			t.Fatalf("the node is still waiting: %v", damaged.health.ready())
		}
		if err := damaged.awaitExit(); !strings.Contains(err.Error(), "it will rejoin as node") {
			t.Errorf("the node exited with %v", err)
		}
	})
}

// A single node has nobody to fetch the data from. It exits, and starts again as soon as its files are back.
func TestDamageOnSingleNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		p := startInMemory(t, memory, memoryConfig(t, 1))
		p.awaitReady(t)
		p.stop(t)
		file := endMarkOf(p)
		testenv.Must(t, os.Rename(file, file+".moved"))
		if err := startInMemory(t, memory, p.cfg).awaitExit(); !errors.Is(err, hraft.ErrDamaged) || !strings.Contains(err.Error(), "--await-restore") {
			t.Fatalf("the node exited with %v", err)
		}
		testenv.Must(t, os.Rename(file+".moved", file))
		again := startInMemory(t, memory, p.cfg)
		if again.awaitReady(t); again.identity.NodeID() != p.identity.NodeID() {
			t.Error("the node has a new id")
		}
	})
}
