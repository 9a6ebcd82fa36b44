package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// If each connection between nodes takes 5 s, the cluster still forms, compares its clocks, switches to the
// current state machine version, forwards calls and fails over.
func TestSlowConnectionSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		var nodes []*process
		for i := range 3 {
			cfg := memoryConfig(t, i+1)
			cfg.Join, cfg.BootstrapExpect = []string{"127.0.0.1:2", "127.0.0.2:2", "127.0.0.3:2"}, 3
			nodes = append(nodes, startWithSetupTime(t, memory, cfg, 5*time.Second))
		}
		expectService(t, nodes)
		leader := slices.IndexFunc(nodes, func(p *process) bool { return p.status(t).GetLeading() })
		if got := nodes[leader].replica.State().Version; got != machine.Version {
			t.Errorf("the cluster uses version %d, want %d", got, machine.Version)
		}
		if strings.Contains(nodes[leader].log.String(), "whose clocks agree") {
			t.Error("the leader has not set the token floor")
		}
		for _, p := range nodes {
			if strings.Contains(p.log.String(), "member replace") {
				t.Errorf("%s advises replacing a healthy member", p.cfg.Name)
			}
		}
		nodes[leader].stop(t)
		expectService(t, slices.Delete(nodes, leader, leader+1))
	})
}

// expectService waits until each node opens a session and knows the leader's address.
func expectService(t *testing.T, nodes []*process) {
	t.Helper()
	for _, p := range nodes {
		p.awaitReady(t)
		sessions := coordv1.NewSessionServiceClient(p.dial(t))
		testenv.Eventually(t, func() error {
			if address, _ := p.server.Load().Leader(); address == "" {
				return errors.New("the leader's address is unknown")
			}
			_, err := sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
			return err
		})
	}
}

func TestElectionTimeoutSetting(t *testing.T) {
	for _, timeout := range []time.Duration{minElectionTimeout, maxElectionTimeout} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			startInBubble(t, func(c *Config) { c.ElectionTimeout = timeout })
			if took := time.Since(began); took < timeout {
				t.Errorf("with a timeout of %v, the node was elected after %v", timeout, took)
			}
		})
	}
}
