package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/rig"
)

// Throughput must return to recoveredShare of its earlier level within recoveryLimit, and stay there on average.
const (
	recoveredShare = 0.8
	recoveryLimit  = 10 * time.Second

	steadyTime = 5 * time.Second // measured before the fault, and again after it
)

// An etcdFaultResult describes coordd's throughput while one member of its external etcd is faulty.
type etcdFaultResult struct {
	Fault     string        `json:"fault"`
	Before    float64       `json:"before"`       // lock/unlock cycles per second
	During    float64       `json:"during"`       // the same, from recoveryLimit until the fault ends
	After     float64       `json:"after"`        // the same, while the member rejoins
	Stall     time.Duration `json:"stall_ns"`     // the longest time without a grant during the fault
	Recovered time.Duration `json:"recovered_ns"` // see timeToRate
	NewTerm   bool          `json:"new_term"`     // coordd elected a leader during the fault
}

// measureEtcdFaults injects each fault into etcd's leader and into a follower, with new clusters each time.
func (b *bench) measureEtcdFaults(ctx context.Context) (failed error) {
	t := table{texts: 1}
	t.add("etcd member", "cycles/s before", "during", "after", "longest stall ms", "back to 80% ms", "new coordd term")
	for _, role := range []string{"leader", "follower"} {
		for _, fault := range []string{"partitioned", "paused", "dead"} {
			r := etcdFaultResult{Fault: role + " " + fault}
			if !b.only.MatchString(r.Fault) || ctx.Err() != nil {
				continue
			}
			b.progress("etcd's %s for %v", r.Fault, b.faultTime)
			f := &faultyEtcd{}
			err := f.start(ctx, b)
			if err == nil {
				err = f.measure(ctx, &r, role == "leader", fault, b.faultTime)
			}
			if err == nil && (r.Recovered > recoveryLimit || r.During < recoveredShare*r.Before) {
				err = errors.New("throughput did not recover")
			}
			if err = errors.Join(err, f.close()); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", r.Fault, err))
			}
			b.report.EtcdFaults = append(b.report.EtcdFaults, r)
			t.add(r.Fault, formatCount(r.Before), formatCount(r.During), formatCount(r.After),
				formatMilliseconds(r.Stall), formatMilliseconds(r.Recovered), fmt.Sprint(r.NewTerm))
		}
	}
	fmt.Fprintf(b.text, "One of three etcd members fails for %v while %d goroutines lock and unlock, and one holds a lock with a TTL of %v.\n\n",
		b.faultTime, failoverClients, sessionTTL)
	t.print(b.text)
	return failed
}

// A faultyEtcd is a coordd cluster on an etcd whose members reach each other through proxies.
type faultyEtcd struct {
	system
	network *rig.Network
	names   []string // of the members
	etcd    *daemons.Etcd
	cluster *daemons.Cluster
	client  *client.Client
}

func (f *faultyEtcd) start(ctx context.Context, b *bench) error {
	dir, err := b.newDir("etcd-faults")
	if err != nil {
		return err
	}
	f.network = rig.New(rig.Config{Proxies: true})
	f.onClose(func() error { return errors.Join(f.network.Close(), os.RemoveAll(dir)) })
	var members []daemons.NodeConfig
	for i := range nodes {
		name := fmt.Sprintf("etcd%d", i+1)
		host, err := f.network.Host(name)
		if err != nil {
			return err
		}
		member := host.NodeConfig(filepath.Join(dir, name))
		member.AdvertiseClient = "" // coordd connects directly
		f.names, members = append(f.names, name), append(members, member)
	}
	f.etcd = daemons.NewEtcdFromConfigs(b.etcd, dir, members, etcdDefaults()...)
	f.onClose(f.etcd.Stop)
	if err := f.etcd.Start(ctx); err != nil {
		return err
	}
	if f.cluster, err = daemons.Start(ctx, b.coordd, dir, nodes, onEtcd(f.etcd)...); err != nil {
		return err
	}
	f.onClose(f.cluster.Stop)
	if f.client, err = client.Dial(ctx, f.cluster.Target(), client.WithTTL(sessionTTL)); err != nil {
		return err
	}
	f.onClose(f.client.Close)
	return nil
}

// inject starts a fault, and returns the function that ends it.
func (f *faultyEtcd) inject(ctx context.Context, leader bool, fault string) (end func() error, err error) {
	m, err := f.etcd.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if all := f.etcd.Members(); !leader {
		m = all[(slices.Index(all, m)+1)%len(all)]
	}
	switch fault {
	case "paused":
		return func() error { return m.Signal(syscall.SIGCONT) }, m.Signal(syscall.SIGSTOP)
	case "dead":
		return m.Start, m.Kill()
	}
	return func() error { f.network.Heal(); return nil }, f.network.Set(rig.Rule{Loss: 1}, rig.LinksOf(m.Name, f.names)...)
}

func (f *faultyEtcd) measure(ctx context.Context, r *etcdFaultResult, leader bool, fault string, lasts time.Duration) error {
	hold, err := f.client.Mutex("held").LockContext(ctx)
	if err != nil {
		return err
	}
	load := startLoad(ctx, failoverClients, 0, func(i int) mutex { return loop.Awaited(f.client.Mutex(fmt.Sprintf("own/%d", i))) })
	f.onClose(load.stop)
	termBefore, err := f.termAfter(ctx, 2*time.Second+steadyTime) // the nodes first move to etcd's leader
	if err != nil {
		return err
	}
	began := time.Now()
	end, err := f.inject(ctx, leader, fault)
	if err != nil {
		return err
	}
	term, err := f.termAfter(ctx, lasts)
	if err := errors.Join(err, end()); err != nil {
		return err
	}
	_, err = f.termAfter(ctx, steadyTime)
	if err := errors.Join(err, load.stop()); err != nil {
		return err
	}
	r.NewTerm = term != termBefore
	r.summarize(load.grants, began, began.Add(lasts))
	if err := errors.Join(hold.Err(), hold.Unlock(ctx)); err != nil {
		return fmt.Errorf("keep a lock: %w", err)
	}
	return nil
}

// termAfter waits for d, and returns coordd's term.
func (f *faultyEtcd) termAfter(ctx context.Context, d time.Duration) (uint64, error) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	status, err := f.cluster.Nodes()[0].Status(ctx)
	return status.GetTerm(), err
}

func (r *etcdFaultResult) summarize(grants []time.Time, began, ended time.Time) {
	r.Before = rateBetween(grants, began.Add(-steadyTime), began)
	r.During = rateBetween(grants, began.Add(recoveryLimit), ended)
	r.After = rateBetween(grants, ended, ended.Add(steadyTime))
	times := slices.Concat([]time.Time{began}, between(grants, began, ended), []time.Time{ended})
	i := endOfLongestGap(times)
	r.Stall = times[i].Sub(times[i-1])
	r.Recovered = timeToRate(grants, began, ended, recoveredShare*r.Before)
}

// timeToRate returns the time from began to the end of the first one-second window that reaches the rate,
// so it is at least a second. If no window does, it returns the duration of the fault.
func timeToRate(grants []time.Time, began, ended time.Time, rate float64) time.Duration {
	for at := began.Add(time.Second); at.Before(ended); at = at.Add(100 * time.Millisecond) {
		if rateBetween(grants, at.Add(-time.Second), at) >= rate {
			return at.Sub(began)
		}
	}
	return ended.Sub(began)
}

func rateBetween(times []time.Time, from, to time.Time) float64 {
	return float64(len(between(times, from, to))) / to.Sub(from).Seconds()
}

func between(sorted []time.Time, from, to time.Time) []time.Time {
	i, _ := slices.BinarySearchFunc(sorted, from, time.Time.Compare)
	j, _ := slices.BinarySearchFunc(sorted, to, time.Time.Compare)
	return sorted[i:j]
}
