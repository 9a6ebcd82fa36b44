package peer

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// A testCluster has a network, the data directories of its nodes, and every configuration that Form
// ever returned.
type testCluster struct {
	t         *testing.T
	net       *network
	dirs      map[string]string                        // by address
	versions  map[string]uint64                        // the state machine versions, by address
	decisions map[string]map[string][]raftstore.Member // by cluster id and by the node that decided it
	logs      *testenv.Log
}

func newTestCluster(t *testing.T) *testCluster {
	t.Helper()
	return &testCluster{t: t, net: newNetwork(), dirs: map[string]string{}, decisions: map[string]map[string][]raftstore.Member{}, logs: &testenv.Log{}}
}

// A process is one run of a node, from its start to its stop.
type process struct {
	cluster  *testCluster
	id       *Identity
	mux      *Mux
	cancel   context.CancelFunc
	done     chan struct{}
	members  []raftstore.Member // returned by Form; set once done is closed
	err      error
	progress chan string // the latest line
}

// start runs a node as coordd does. The first start creates the data directory.
func (w *testCluster) start(at string, join []string, expect int) *process {
	w.t.Helper()
	if w.dirs[at] == "" {
		w.dirs[at] = filepath.Join(w.t.TempDir(), "data")
	}
	join, err := ParseJoin(join)
	if err != nil {
		w.t.Fatal(err)
	}
	r := &process{cluster: w, id: openIdentity(w.t, w.dirs[at]), done: make(chan struct{}), progress: make(chan string, 1)}
	logger := slog.New(slog.NewTextHandler(w.logs, nil)).With("node", at)
	r.mux = NewMux(MuxConfig{
		Listener: w.net.listen(w.t, at), Dial: w.net.dial,
		Identity: r.id, Address: at, Join: join,
		SelfInfo: func() NodeInfo {
			return NodeInfo{Name: "node at " + at, ProcessID: "process at " + at, ClientAddress: "client-" + at, MachineVersion: w.versions[at]}
		},
		Logger: logger,
	})
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() {
		defer close(r.done)
		r.members, r.err = Form(ctx, FormConfig{
			Identity: r.id, Mux: r.mux, Address: at, Join: join, Expect: expect, Logger: logger,
			Progress: r.setProgress,
		})
	}()
	return r
}

// setProgress keeps the latest line of progress.
func (r *process) setProgress(reason string) {
	select {
	case <-r.progress:
	default:
	}
	r.progress <- reason
}

// stop ends the process and checks the configuration that it would have bootstrapped.
func (r *process) stop() {
	r.cluster.t.Helper()
	r.cancel()
	<-r.done
	if err := r.mux.Close(); err != nil {
		r.cluster.t.Error(err)
	}
	r.cluster.checkDecision(r)
	closeIdentity(r.cluster.t, r.id)
}

// checkDecision compares the configuration of a node with all earlier ones: no node may be in two.
func (w *testCluster) checkDecision(r *process) {
	if len(r.members) == 0 {
		return
	}
	cluster := r.id.ClusterID()
	by := w.decisions[cluster]
	if by == nil {
		by = map[string][]raftstore.Member{}
		w.decisions[cluster] = by
	}
	if before := by[r.id.NodeID()]; before != nil && !cmp.Equal(before, r.members) {
		w.t.Errorf("the node decided twice:\n%s", cmp.Diff(before, r.members))
	}
	by[r.id.NodeID()] = r.members
	if len(by) > 1 {
		w.t.Errorf("cluster %s was decided by several nodes: %v", cluster, by)
	}
	for other, others := range w.decisions {
		for _, members := range others {
			if common := commonNodes(members, r.members); other != cluster && len(common) > 0 {
				w.t.Errorf("clusters %s and %s share nodes %v", cluster, other, common)
			}
		}
	}
}

func commonNodes(a, b []raftstore.Member) []string {
	var both []string
	for _, m := range a {
		if slices.ContainsFunc(b, func(o raftstore.Member) bool { return o.ID == m.ID }) {
			both = append(both, m.ID)
		}
	}
	return both
}

// awaitFormed waits until Form has returned on all nodes. It checks that exactly one of them
// bootstraps the cluster, with all nodes.
func (w *testCluster) awaitFormed(runs ...*process) {
	w.t.Helper()
	bootstraps := 0
	for _, r := range runs {
		<-r.done
		if r.err != nil {
			w.t.Fatalf("form: %v", r.err)
		}
		if r.id.ClusterID() != runs[0].id.ClusterID() {
			w.t.Errorf("cluster ids differ: %s, %s", r.id.ClusterID(), runs[0].id.ClusterID())
		}
		if len(r.members) == 0 {
			continue
		}
		bootstraps++
		var want []raftstore.Member
		for _, o := range runs {
			want = append(want, raftstore.Member{ID: o.id.NodeID(), Address: o.mux.cfg.Address, Voter: true})
		}
		slices.SortFunc(want, func(a, b raftstore.Member) int { return strings.Compare(a.Address, b.Address) })
		if diff := cmp.Diff(want, r.members); diff != "" {
			w.t.Errorf("members (-want +got):\n%s", diff)
		}
	}
	if bootstraps != 1 {
		w.t.Errorf("%d nodes bootstrap the cluster, want 1", bootstraps)
	}
}

// wipe removes the data directory of a stopped node.
func (w *testCluster) wipe(at string) {
	w.t.Helper()
	if err := os.RemoveAll(w.dirs[at]); err != nil {
		w.t.Fatal(err)
	}
}

// Four nodes are started, stopped and wiped at random moments, each time with one of three join
// lists. checkDecision compares all their decisions. In every third run nobody wipes a node or
// changes the list, and then the cluster must form.
func TestFormWithRandomRestarts(t *testing.T) {
	lists := [][]string{threeAddresses(), {"b:1", "c:1", "d:1"}, {"a:1", "b:1", "c:1", "d:1"}}
	decided, wiped := 0, 0
	for seed := range uint64(testenv.Size(6, 40)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 1))
				w := newTestCluster(t)
				calm := seed%3 == 0 // nobody wipes a node or changes the list
				var mu sync.Mutex
				w.net.lag = func() time.Duration {
					mu.Lock()
					defer mu.Unlock()
					return time.Duration(rnd.Int64N(int64(time.Second)))
				}
				roll := func(n int) int {
					mu.Lock()
					defer mu.Unlock()
					return rnd.IntN(n)
				}
				up := map[string]*process{}
				list := lists[2] // the list that the operator uses at present
				for range 60 {
					if !calm && roll(12) == 0 {
						list = lists[roll(3)]
					}
					at := lists[2][roll(4)]
					switch r := up[at]; {
					case r != nil && roll(2) == 0: // nodes are up more often than down
					case r != nil:
						r.stop()
						delete(up, at)
						if !calm && roll(3) == 0 {
							w.wipe(at)
							wiped++
						}
					case calm:
						up[at] = w.start(at, lists[2], 4)
					default:
						own := list
						if roll(8) == 0 {
							own = lists[roll(3)]
						}
						up[at] = w.start(at, own, len(own))
					}
					time.Sleep(time.Duration(roll(int(2 * time.Second))))
				}
				if calm {
					var runs []*process
					for _, at := range lists[2] {
						if up[at] == nil {
							up[at] = w.start(at, lists[2], 4)
						}
						runs = append(runs, up[at])
					}
					w.awaitFormed(runs...)
				}
				for _, r := range up {
					r.stop()
				}
				decided += len(w.decisions)
			})
		})
	}
	if decided < testenv.Size(0, 20) || wiped < testenv.Size(0, 60) {
		t.Errorf("only %d clusters were decided and %d nodes wiped: too few for this test to find anything", decided, wiped)
	}
}
