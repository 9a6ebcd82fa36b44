package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func threeAddresses() []string { return []string{"a:1", "b:1", "c:1"} }

func TestFormInAnyOrder(t *testing.T) {
	for _, order := range [][]string{
		{"a:1", "b:1", "c:1"}, {"a:1", "c:1", "b:1"}, {"b:1", "a:1", "c:1"},
		{"b:1", "c:1", "a:1"}, {"c:1", "a:1", "b:1"}, {"c:1", "b:1", "a:1"},
	} {
		for _, apart := range []time.Duration{0, time.Duration(testenv.Size(1, 60)) * time.Minute} {
			t.Run(fmt.Sprint(order, apart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newTestCluster(t)
					var runs []*process
					for _, at := range order {
						time.Sleep(apart)
						runs = append(runs, w.start(at, threeAddresses(), 3))
					}
					w.awaitFormed(runs...)
					for _, r := range runs {
						r.stop()
					}
				})
			})
		}
	}
}

// A node looks for older members in its join list until it knows the members. Then it ignores other nodes.
func TestFindOlderMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.versions = map[string]uint64{"a:1": 12, "b:1": 11, "c:1": 10}
		a, b := w.start("a:1", threeAddresses(), 0), w.start("b:1", threeAddresses(), 0)
		defer a.stop()
		defer b.stop()
		want := func(situation, want string) {
			t.Helper()
			if got, found := a.mux.FindOlderMember(t.Context(), 11); got != want || found != (want != "") {
				t.Errorf("%s: got %q, %t; want %q", situation, got, found, want)
			}
		}
		want("the old node is down", "")
		c := w.start("c:1", threeAddresses(), 0)
		defer c.stop()
		want("the old node is in the join list", "c:1")
		members := []raftstore.Member{{ID: a.id.NodeID(), Address: "a:1"}, {ID: b.id.NodeID(), Address: "b:1"}}
		a.id.publish(record{Members: members, Phase: PhaseFresh})
		want("the old node is not a member", "")
		a.id.publish(record{Members: append(members, raftstore.Member{ID: c.id.NodeID(), Address: "c:1"}), Phase: PhaseFresh})
		want("the old node is a member", "c:1")
	})
}

// Invariant 5: when a node decides, every node in the configuration has the cluster id on disk.
func TestFormDecidesAfterAllAdopted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		b, c := w.start("b:1", threeAddresses(), 3), w.start("c:1", threeAddresses(), 3)
		time.Sleep(time.Minute) // by now they ask only every two seconds
		a := w.start("a:1", threeAddresses(), 3)
		<-a.done
		for _, at := range threeAddresses() {
			r, err := readRecord(w.dirs[at])
			if err != nil || r.ClusterID != a.id.ClusterID() {
				t.Errorf("when cluster %[3]s is decided, %[1]s has cluster id %[2]q, %[4]v", at, r.ClusterID, a.id.ClusterID(), err)
			}
		}
		w.awaitFormed(a, b, c)
		for _, r := range []*process{a, b, c} {
			r.stop()
		}
	})
}

func TestFormSingleNode(t *testing.T) {
	for _, join := range [][]string{nil, {"a:1"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t)
			r := w.start("a:1", join, 1)
			w.awaitFormed(r)
			r.stop()
			again := w.start("a:1", nil, 0)
			w.awaitFormed(again)
			if diff := cmp.Diff(r.members, again.members); diff != "" {
				t.Errorf("the second start decided another configuration:\n%s", diff)
			}
			again.stop()
		})
	}
}

// The forming node crashes after each of its steps. Each step is one write, so it is enough to stop
// the node between them.
func TestFormResumesFromEachPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		a := w.start("a:1", threeAddresses(), 3)
		b := w.start("b:1", threeAddresses(), 3)
		time.Sleep(time.Minute)
		a.stop()
		id := openIdentity(t, w.dirs["a:1"])
		if err := id.createClusterID(); err != nil { // and the node crashes right after this
			t.Fatal(err)
		}
		closeIdentity(t, id)

		a = w.start("a:1", threeAddresses(), 3)
		<-b.done // b adopts the id although c has never been up
		if b.err != nil || b.id.Phase() != PhaseAdopted {
			t.Errorf("b is in phase %s, %v", b.id.Phase(), b.err)
		}
		b.stop()
		b = w.start("b:1", threeAddresses(), 3)
		time.Sleep(time.Minute)
		c := w.start("c:1", threeAddresses(), 3)
		w.awaitFormed(a, b, c)

		a.stop() // after the decision, before raft is bootstrapped
		again := w.start("a:1", threeAddresses(), 3)
		w.awaitFormed(again, b, c)
		again.stop()
		b.stop()
		c.stop()
	})
}

// A member that has lost its data directory finds the cluster and forms no other.
func TestFormWipedMember(t *testing.T) {
	for _, victim := range threeAddresses() {
		t.Run(victim, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				runs := map[string]*process{}
				for _, at := range threeAddresses() {
					runs[at] = w.start(at, threeAddresses(), 3)
				}
				w.awaitFormed(runs["a:1"], runs["b:1"], runs["c:1"])
				cluster := runs[victim].id.ClusterID()
				runs[victim].stop()
				w.wipe(victim)
				r := w.start(victim, threeAddresses(), 3)
				<-r.done
				if r.err != nil || len(r.members) > 0 || r.id.ClusterID() != cluster {
					t.Errorf("the wiped node: error %v, bootstraps %v, cluster %s, want %s", r.err, r.members, r.id.ClusterID(), cluster)
				}
				runs[victim] = r
				for _, r := range runs {
					r.stop()
				}
			})
		})
	}
}

// While a fresh node asks the others, a member of a cluster asks this node, which adopts that
// cluster. It must then not create a cluster id of its own.
func TestFormAdoptsWhileAsking(t *testing.T) {
	id := openIdentity(t, t.TempDir())
	defer closeIdentity(t, id)
	f := &formation{FormConfig: FormConfig{
		Identity: id, Address: "a:1", Join: threeAddresses(), Expect: 3,
		Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
	}}
	var echoes []reply
	for _, at := range threeAddresses() {
		echoes = append(echoes, reply{address: at, info: NodeInfo{NodeID: "node-" + at, PeerAddress: at, Join: threeAddresses()}})
	}
	if err := id.Adopt("c1"); err != nil {
		t.Fatal(err)
	}
	if again, err := f.step(echoes); again || err != nil || !f.done() || id.ClusterID() != "c1" {
		t.Errorf("step returned %v, %v; the node is in phase %s of cluster %s", again, err, id.Phase(), id.ClusterID())
	}
}

func TestOnlyAnOutsiderIsToldToJoin(t *testing.T) {
	for name, tc := range map[string]struct {
		phase            Phase
		included, warned bool
	}{
		"another node has just adopted the id": {phase: PhaseAdopted},
		"the cluster has just formed with it":  {phase: PhaseDecided, included: true},
		"the cluster has formed without it":    {phase: PhaseDecided, warned: true},
	} {
		t.Run(name, func(t *testing.T) {
			id := openIdentity(t, t.TempDir())
			defer closeIdentity(t, id)
			var log strings.Builder
			f := &formation{FormConfig: FormConfig{Identity: id, Address: "b:1", Logger: slog.New(slog.NewTextHandler(&log, nil))}}
			info := NodeInfo{ClusterID: "c1", Phase: tc.phase}
			if tc.included {
				info.InitialMembers = []raftstore.Member{{ID: id.NodeID(), Address: "b:1"}}
			}
			found, err := f.adopt([]reply{{address: "a:1"}, {address: "c:1", info: info}})
			if !found || err != nil || strings.Contains(log.String(), "member add") != tc.warned {
				t.Errorf("adopt returned %v, %v, and logged: %s", found, err, &log)
			}
		})
	}
}

func TestFormFindsExistingCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		a := w.start("a:1", nil, 0)
		w.awaitFormed(a)
		// a does not have d in its --join, so that d has to learn of the cluster by asking.
		d := w.start("d:1", []string{"a:1"}, 0)
		<-d.done
		if d.err != nil || d.id.ClusterID() != a.id.ClusterID() || len(d.members) > 0 {
			t.Errorf("d: %v, cluster %s, servers %v", d.err, d.id.ClusterID(), d.members)
		}
		a.stop()
		d.stop()
		if got := w.logs.String(); !strings.Contains(got, "is waiting to be added") || !strings.Contains(got, "coordctl member add d:1") {
			t.Errorf("the log does not say what to do:\n%s", got)
		}
	})
}

// Form reports why no cluster can be formed and what to do about it. Once that is mended, the
// cluster forms.
func TestFormReportsProblems(t *testing.T) {
	tests := map[string]struct {
		start func(w *testCluster) []*process // the nodes besides a
		want  string
	}{
		"absent": {func(w *testCluster) []*process {
			return []*process{w.start("b:1", threeAddresses(), 3)}
		}, "c:1: "},
		"another list": {func(w *testCluster) []*process {
			return []*process{w.start("b:1", threeAddresses(), 3), w.start("c:1", []string{"a:1", "c:1", "d:1"}, 3)}
		}, "c:1: has a different --join (a:1,c:1,d:1)"},
		"no list": {func(w *testCluster) []*process {
			return []*process{w.start("b:1", threeAddresses(), 3), w.start("c:1", []string{"b:1"}, 0)}
		}, "c:1: has a different --join (b:1)"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				a := w.start("a:1", threeAddresses(), 3)
				others := tt.start(w)
				time.Sleep(time.Minute)
				if got := <-a.progress; !strings.Contains(got, tt.want) {
					t.Errorf("progress is %q, want %q", got, tt.want)
				}
				for _, r := range others {
					r.stop()
				}
				b, c := w.start("b:1", threeAddresses(), 3), w.start("c:1", threeAddresses(), 3)
				w.awaitFormed(a, b, c)
				for _, r := range []*process{a, b, c} {
					r.stop()
				}
			})
		})
	}
}

// A forming node whose list contains a node of another cluster decides nothing, and reports the
// problem.
func TestFormNeverDecidesWithOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		b := w.start("b:1", nil, 0)
		w.awaitFormed(b)
		w.dirs["a:1"] = filepath.Join(t.TempDir(), "data")
		id := openIdentity(t, w.dirs["a:1"])
		if err := id.createClusterID(); err != nil {
			t.Fatal(err)
		}
		closeIdentity(t, id)
		a := w.start("a:1", []string{"a:1", "b:1"}, 2)
		time.Sleep(time.Minute)
		if got := <-a.progress; !strings.Contains(got, "wrong") || !strings.Contains(got, b.id.ClusterID()) {
			t.Errorf("progress is %q", got)
		}
		a.stop()
		if !errors.Is(a.err, context.Canceled) {
			t.Errorf("Form returned %v, want context.Canceled", a.err)
		}
		b.stop()
	})
}

// Two nodes are first in their own lists, and both created a cluster id. A node in both lists
// adopts one of the ids. The other cluster is never decided, even if all nodes have the same list
// later.
func TestFormWithTwoClusterIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		bcd := []string{"b:1", "c:1", "d:1"}
		for _, at := range []string{"a:1", "b:1"} {
			w.dirs[at] = filepath.Join(t.TempDir(), "data")
			id := openIdentity(t, w.dirs[at])
			if err := id.createClusterID(); err != nil {
				t.Fatal(err)
			}
			closeIdentity(t, id)
		}
		a := w.start("a:1", []string{"a:1", "c:1"}, 2)
		c := w.start("c:1", []string{"a:1", "c:1"}, 2)
		w.awaitFormed(a, c)
		c.stop()
		b, c, d := w.start("b:1", bcd, 3), w.start("c:1", bcd, 3), w.start("d:1", bcd, 3)
		time.Sleep(time.Hour)
		if got := <-b.progress; !strings.Contains(got, "c:1: ") || !strings.Contains(got, "empty the data directory") {
			t.Errorf("progress is %q", got)
		}
		if c.id.ClusterID() != a.id.ClusterID() {
			t.Errorf("c changed to cluster %s", c.id.ClusterID())
		}
		for _, r := range []*process{a, b, c, d} {
			r.stop()
		}
	})
}

// A node that has created a cluster id must go on forming the cluster. If Form let it join another
// one, the node would decide a configuration of the others without itself.
func TestFormRefusesToJoinAfterCreatingClusterID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.dirs["a:1"] = filepath.Join(t.TempDir(), "data")
		id := openIdentity(t, w.dirs["a:1"])
		if err := id.createClusterID(); err != nil {
			t.Fatal(err)
		}
		closeIdentity(t, id)
		r := w.start("a:1", []string{"b:1"}, 0)
		select {
		case <-r.done:
		case <-time.After(time.Minute):
			r.stop()
			t.Fatal("Form does not return")
		}
		if r.err == nil || !strings.Contains(r.err.Error(), "restart it with the same --join and --bootstrap-expect") {
			t.Errorf("Form returned %v, %v in phase %v", r.members, r.err, r.id.Phase())
		}
		r.stop()
	})
}

func TestFormRefusesCommandLines(t *testing.T) {
	tests := map[string]struct {
		join   []string
		expect int
		want   string
	}{
		"expect alone": {nil, 3, "without --join"},
		"too few":      {[]string{"a:1", "b:1"}, 3, "--bootstrap-expect is 3"},
		"too many":     {threeAddresses(), 1, "--bootstrap-expect is 1"},
		"not in it":    {[]string{"b:1", "c:1", "d:1"}, 3, "own peer address a:1"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				r := w.start("a:1", tt.join, tt.expect)
				<-r.done
				if r.err == nil || !strings.Contains(r.err.Error(), tt.want) {
					t.Errorf("got %v, want %q", r.err, tt.want)
				}
				r.stop()
				// A node that has joined a cluster does not check the command line.
				id := openIdentity(t, w.dirs["a:1"])
				if err := id.Adopt("c1"); err != nil {
					t.Fatal(err)
				}
				closeIdentity(t, id)
				r = w.start("a:1", tt.join, tt.expect)
				<-r.done
				if r.err != nil {
					t.Errorf("a node with a cluster: %v", r.err)
				}
				r.stop()
			})
		})
	}
}

// A fresh node whose list has nodes of two clusters joins neither. An operator has to say whose
// data to keep.
func TestFormWaitsIfJoinNamesTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		ranAlone := func(at string) *process {
			w.start(at, nil, 0).stop()
			r := w.start(at, threeAddresses(), 3)
			w.awaitFormed(r)
			return r
		}
		a, b := ranAlone("a:1"), ranAlone("b:1")
		c := w.start("c:1", threeAddresses(), 3)
		time.Sleep(time.Minute)
		if why := <-c.progress; !strings.Contains(why, "nodes of 2 clusters") || !strings.Contains(why, "empty its data directory") {
			t.Errorf("c or b waits for %q", why)
		}
		b.stop()
		<-c.done
		if c.id.ClusterID() != a.id.ClusterID() {
			t.Errorf("c joined cluster %q, but only %q is left", c.id.ClusterID(), a.id.ClusterID())
		}
		a.stop()
		c.stop()
	})
}

// A fresh node that is to form a cluster waits for a node that runs a cluster of its own, because
// that node may be reset once it gets its --join.
func TestFormWaitsForSingleNodeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		c := w.start("c:1", nil, 0)
		w.awaitFormed(c)
		a, b := w.start("a:1", threeAddresses(), 3), w.start("b:1", threeAddresses(), 3)
		time.Sleep(time.Minute)
		if why := <-b.progress; !strings.Contains(why, "c:1: has formed its own cluster") || !strings.Contains(why, "coordctl member add b:1") {
			t.Errorf("c or b waits for %q", why)
		}
		if _, err := c.id.ResetUnused(c.id.RaftDir()); err != nil {
			t.Fatal(err)
		}
		c.stop()
		c = w.start("c:1", threeAddresses(), 3)
		w.awaitFormed(a, b, c)
		for _, r := range []*process{a, b, c} {
			r.stop()
		}
	})
}

// Copies of a data directory whose node has no cluster yet cannot form one. Form tells them from
// one node that the list has twice.
func TestFormReportsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.start("a:1", threeAddresses(), 3).stop()
		w.dirs["b:1"] = filepath.Join(t.TempDir(), "data")
		if err := os.CopyFS(w.dirs["b:1"], os.DirFS(w.dirs["a:1"])); err != nil {
			t.Fatal(err)
		}
		a, b, c := w.start("a:1", threeAddresses(), 3), w.start("b:1", threeAddresses(), 3), w.start("c:1", threeAddresses(), 3)
		time.Sleep(time.Minute)
		if why := <-c.progress; !strings.Contains(why, "b:1: is running on a copy of the data directory of a:1") {
			t.Errorf("c or b waits for %q", why)
		}
		for _, r := range []*process{a, b, c} {
			r.stop()
		}
	})
}
