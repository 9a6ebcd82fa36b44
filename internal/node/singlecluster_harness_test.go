package node

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
)

// startNodes opens the ports of all nodes, and then starts the nodes.
func startNodes(t *testing.T, cfgs ...Config) []*process {
	t.Helper()
	ports := make([]*Ports, len(cfgs))
	for i, cfg := range cfgs {
		ports[i] = openPorts(t, cfg)
	}
	nodes := make([]*process, len(cfgs))
	for i, cfg := range cfgs {
		nodes[i] = startNode(t, cfg, ports[i])
	}
	return nodes
}

// runAlone runs a node once without --join. If used is true, it opens a session.
func runAlone(t *testing.T, cfg Config, used bool) {
	t.Helper()
	cfg.Join, cfg.BootstrapExpect = nil, 0
	p := startNode(t, cfg, openPorts(t, cfg))
	p.awaitReady(t)
	if used {
		p.wantSession(t)
	}
	p.stop(t)
}

func openSession(t *testing.T, conn *grpc.ClientConn) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	_, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(10 * time.Second)})
	return err
}

// wantSession opens a session. It retries during an election, which a stall on the host can cause at any time.
func (p *process) wantSession(t *testing.T) {
	t.Helper()
	conn := p.dial(t)
	testenv.Eventually(t, func() error {
		err := openSession(t, conn)
		if code := status.Code(err); err != nil && code != codes.Unavailable && code != codes.Unknown {
			t.Fatalf("node %s: %v", p.cfg.Name, err)
		}
		return err
	})
}

// addMember adds a member, as coordctl member add does. It retries while the cluster is busy with another change.
func (p *process) addMember(t *testing.T, address string) {
	t.Helper()
	conn := p.dial(t)
	testenv.Eventually(t, func() error {
		_, err := coordv1.NewClusterServiceClient(conn).AddMember(t.Context(), &coordv1.AddMemberRequest{PeerAddress: address})
		return err
	})
}

// wantBlocked checks that a node rejects new sessions, and that /readyz reports why.
func (p *process) wantBlocked(t *testing.T, texts ...string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		_, body := p.get(t, "/readyz")
		for _, w := range texts {
			if !strings.Contains(body, w) {
				return fmt.Errorf("/readyz of %s does not contain %q: %s", p.cfg.Name, w, body)
			}
		}
		return nil
	})
	conn := p.dial(t)
	testenv.Eventually(t, func() error { // during an election, the node rejects the call with a different error
		err := openSession(t, conn)
		if err == nil {
			t.Fatalf("node %s opens a session", p.cfg.Name)
		}
		if !strings.Contains(err.Error(), texts[0]) {
			return err
		}
		return nil
	})
}

func wantOneCluster(t *testing.T, nodes []*process) {
	t.Helper()
	for _, n := range nodes {
		n.awaitReady(t)
	}
	testenv.Eventually(t, func() error {
		_, err := checkStatus(t, nodes)
		return err
	})
	for _, n := range nodes {
		n.wantSession(t)
	}
}

// copyDataDir copies the data directory of one node to another.
func copyDataDir(t *testing.T, from, to Config) {
	t.Helper()
	if err := os.CopyFS(to.DataDir, os.DirFS(from.DataDir)); err != nil {
		t.Fatal(err)
	}
}
