package main

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The TTL is long and the scenario does not wait for it, so that a stall of the host cannot cause a loss.
func TestFleet(t *testing.T) {
	testenv.System(t)
	ctx := t.Context()
	o, err := parse([]string{"-fleet", "4", "-fleet-per-process", "2", "-fleet-ttl", "1m", "-coordd", daemons.BuildForTest(t, daemons.CoorddPackage)})
	testenv.Must(t, err)
	r := &fleetRun{bench: &bench{options: o, dir: t.TempDir()}, library: goFleet, size: 4, results: newFleetReport()}
	var s system
	defer func() { r.workers.kill(); testenv.Must(t, s.close()) }()
	testenv.Must(t, r.startCluster(ctx, &s))
	testenv.Must(t, r.addClients(ctx, r.size, r.size))
	if got := r.workers.total(); got.Handshakes < r.size || got.Connections < got.Handshakes {
		t.Errorf("handshakes were not counted: %+v", got)
	}
	testenv.Must(t, r.runPhase(ctx, "kill", func(r *fleetRun, _ context.Context) error { return r.cluster.nodes[r.leader].Kill() }))
	var out strings.Builder
	r.results.print(&out)
	if !regexp.MustCompile(`\| +0 \| +0 of 2 \|`).MatchString(out.String()) {
		t.Errorf("want no lost lock and two checked places, got:\n%s", out.String())
	}
}

func TestLostPlaces(t *testing.T) {
	for name, c := range map[string]struct {
		tokens []uint64
		want   int
	}{
		"in order":          {[]uint64{3, 5, 9}, 0},
		"one failed":        {[]uint64{3, 0, 9}, 1},
		"first one is last": {[]uint64{9, 3, 5}, 1},
		"last one is first": {[]uint64{5, 9, 3}, 2},
	} {
		if got := lostPlaces(c.tokens); got != c.want {
			t.Errorf("%s: lostPlaces(%v) = %d, want %d", name, c.tokens, got, c.want)
		}
	}
}
