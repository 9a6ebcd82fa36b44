package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"text/tabwriter"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// A scaleConfig configures -scale.
type scaleConfig struct {
	enabled          bool
	locks            int
	sessions         int
	connections      int           // that the sessions share
	snapshots        int           // number of snapshots to measure
	acquirers        int           // goroutines that acquire locks during the snapshots
	snapshotInterval time.Duration // the node takes snapshots after this time, or up to twice of it
	renewalTime      time.Duration // how long renewals are measured
	ttl              time.Duration // of the sessions that renew and are killed
}

func (c *scaleConfig) addFlags(f *flag.FlagSet) {
	f.BoolVar(&c.enabled, "scale", false, "measure one node with many locks and sessions instead")
	f.IntVar(&c.locks, "locks", 1_000_000, "with -scale: number of held locks")
	f.IntVar(&c.sessions, "sessions", 100_000, "with -scale: number of sessions that renew and are then killed")
	f.IntVar(&c.connections, "connections", 100, "with -scale: number of connections that these sessions share")
	f.IntVar(&c.snapshots, "snapshots", 12, "with -scale: number of snapshots to measure")
	f.IntVar(&c.acquirers, "acquirers", 16, "with -scale: number of goroutines that acquire locks during the snapshots")
	f.DurationVar(&c.snapshotInterval, "snapshot-interval", 5*time.Second, "with -scale: interval between the snapshots of the node")
	f.DurationVar(&c.renewalTime, "watch", 20*time.Second, "with -scale: how long to measure the CPU time of renewals")
	f.DurationVar(&c.ttl, "ttl", 10*time.Second, "with -scale: TTL of the sessions that renew")
}

const (
	lockSessions = 20 // sessions that hold the locks; one session can have 65,536 open calls
	sampleSize   = 1000
	checkers     = 16 // goroutines that check the sample

	// heldLockTTL is the TTL of the sessions that hold the locks. They must not expire while the
	// node restarts.
	heldLockTTL = time.Hour
)

// A scaleReport is the part of the report for -scale.
type scaleReport struct {
	Locks    lockReport    `json:"locks"`
	Sessions sessionReport `json:"sessions"`
}

type lockReport struct {
	N           int           `json:"n"`
	Sessions    int           `json:"sessions"`
	LockTime    time.Duration `json:"took_ns"`
	Memory      memory        `json:"memory"`  // of all locks, after they were acquired
	Settled     memory        `json:"settled"` // of all locks, after the snapshots
	Snapshot    snapshotFile  `json:"snapshot"`
	Rounds      []roundReport `json:"rounds"`
	All         roundReport   `json:"all"`
	StopTime    time.Duration `json:"stop_ns"`
	RestartTime time.Duration `json:"restart_ns"` // from the start of the process until it is ready
	CPUTime     time.Duration `json:"busy_ns"`    // CPU time of the restart
	Replayed    uint64        `json:"behind"`     // log entries after the snapshot
	Sampled     int           `json:"sampled"`    // number of locks that were checked after the restart
	Free        int           `json:"free"`       // number of checked locks that were free; must be 0
	Lost        int64         `json:"lost"`       // number of holds that were lost; must be 0
	Restarted   memory        `json:"restarted_memory"`
}

type roundReport struct {
	Snapshot time.Duration `json:"snapshot_ns"`
	Quiet    percentiles   `json:"quiet"`
	During   percentiles   `json:"during"`
	After    percentiles   `json:"after"`
}

func (r roundReport) ratio() float64 { return float64(r.During.P999) / float64(r.Quiet.P999) }

// run measures first locks and then sessions, each with a new node.
func (c scaleConfig) run(ctx context.Context, daemon, dir string, out io.Writer) (*scaleReport, error) {
	// Collect garbage less often, to leave more CPU time for the node under test.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	load, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return nil, fmt.Errorf("read load average: %w", err)
	}
	fmt.Fprintf(out, "One node in its own process, with log and snapshots on disk. %s/%s, %d processors for the node and its clients.\nLoad average before: %.14s\n\n",
		runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), load)
	var r scaleReport
	if c.locks > 0 {
		if err := c.measureLocks(ctx, daemon, filepath.Join(dir, "locks"), &r.Locks, out); err != nil {
			return nil, fmt.Errorf("measure locks: %w", err)
		}
	}
	if c.sessions > 0 {
		if err := c.measureSessions(ctx, daemon, filepath.Join(dir, "sessions"), &r.Sessions, out); err != nil {
			return nil, fmt.Errorf("measure sessions: %w", err)
		}
	}
	return &r, nil
}

// startNode starts a cluster of one node, with its data in the new directory dir.
func startNode(ctx context.Context, daemon, dir string, flags ...string) (*daemons.Cluster, *daemons.Node, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("make a directory: %w", err)
	}
	d, err := daemons.Start(ctx, daemon, dir, 1, append(flags, "--pprof")...)
	if err != nil {
		return nil, nil, err
	}
	return d, d.Nodes()[0], nil
}

func (c scaleConfig) measureLocks(ctx context.Context, daemon, dir string, f *lockReport, out io.Writer) (err error) {
	d, node, err := startNode(ctx, daemon, dir, "--snapshot-entries", "1", "--snapshot-interval", c.snapshotInterval.String())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Stop()) }()
	h := holderConfig{
		target: d.Target(), connections: lockSessions, sessions: lockSessions,
		locks: c.locks, ttl: heldLockTTL, seed: rand.Uint64(),
	}
	p, _, err := startHolderProcess(h)
	if err != nil {
		return err
	}
	defer p.kill()
	before, err := memoryOf(ctx, node)
	if err != nil {
		return err
	}
	if err := c.takeLocks(ctx, node, p, f, before); err != nil {
		return err
	}
	if err := c.measureSnapshots(ctx, d.Target(), node, f); err != nil {
		return err
	}
	settled, err := memoryOf(ctx, node)
	if err != nil {
		return err
	}
	f.Settled = settled.minus(before)
	f.print(out)
	f.printRounds(out, c)
	if err := f.restart(ctx, node); err != nil {
		return err
	}
	if err := f.check(ctx, h, p); err != nil {
		return err
	}
	f.printRestart(out)
	if f.Free > 0 || f.Lost > 0 {
		return fmt.Errorf("after the restart, %d of %d checked locks are free, and %d holds are lost", f.Free, f.Sampled, f.Lost)
	}
	return nil
}

// takeLocks lets the holder process acquire all locks, and measures their memory.
func (c scaleConfig) takeLocks(ctx context.Context, node *daemons.Node, p *holderProcess, f *lockReport, before memory) error {
	locked, err := p.request(requestLock)
	if err != nil {
		return err
	}
	after, err := memoryOf(ctx, node)
	if err != nil {
		return err
	}
	f.N, f.Sessions, f.LockTime, f.Memory = c.locks, lockSessions, locked.Took, after.minus(before)
	return nil
}

// measureSnapshots measures the latency of Lock while the node takes snapshots.
func (c scaleConfig) measureSnapshots(ctx context.Context, target string, node *daemons.Node, f *lockReport) (err error) {
	clients, err := holderConfig{target: target, connections: numConnections, sessions: numConnections, ttl: sessionTTL}.openSessions(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeAll(clients)) }()
	w := newSnapshotWatcher(node)
	var snapshots []snapshotTime
	a := startAcquirers(ctx, clients, c.acquirers)
	for range c.snapshots + 1 {
		snapshot, err := w.next(ctx, a.began)
		if err != nil {
			_, stopErr := a.stop()
			return errors.Join(err, stopErr)
		}
		snapshots = append(snapshots, snapshot)
	}
	acquisitions, err := a.stop()
	if err != nil {
		return err
	}
	rounds := groupBySnapshot(acquisitions, snapshots)[1:] // the first snapshot is for warming up
	for i, s := range rounds {
		f.Rounds = append(f.Rounds, roundOf(snapshots[i+1], s))
		f.All.Snapshot = max(f.All.Snapshot, snapshots[i+1].took())
	}
	longest := f.All.Snapshot
	f.All = roundOf(snapshotTime{0, longest}, mergeLatencies(rounds))
	f.Snapshot, err = w.newest()
	return err
}

func roundOf(w snapshotTime, s roundLatencies) roundReport {
	return roundReport{w.took(), percentilesOf(s.quiet), percentilesOf(s.during), percentilesOf(s.after)}
}

// restart terminates the node, starts it again, and measures both.
func (f *lockReport) restart(ctx context.Context, node *daemons.Node) error {
	st, err := node.AwaitStatus(ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := node.Terminate(); err != nil {
		return err
	}
	f.StopTime = time.Since(start)
	if f.Snapshot, err = newSnapshotWatcher(node).newest(); err != nil {
		return err
	}
	f.Replayed = st.GetAppliedIndex() - min(f.Snapshot.Index, st.GetAppliedIndex())
	start = time.Now()
	if err := node.Start(); err != nil {
		return err
	}
	if err := node.AwaitReady(ctx); err != nil {
		return err
	}
	f.RestartTime = time.Since(start)
	if f.CPUTime, err = cpuOf(node.PID()); err != nil {
		return err
	}
	f.Restarted, err = memoryOf(ctx, node)
	return err
}

// check tries to acquire some locks that must be held, and asks the holder process for lost holds.
func (f *lockReport) check(ctx context.Context, h holderConfig, p *holderProcess) (err error) {
	c, err := client.Dial(ctx, h.target, client.WithName("bench check"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	f.Sampled = min(sampleSize, h.locks)
	free := make([]bool, f.Sampled)
	err = forEach(checkers, f.Sampled, func(i int) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := c.Mutex(lockName(h.seed + rand.Uint64N(uint64(h.locks)))).TryLockContext(ctx)
		free[i] = err == nil
		if errors.Is(err, client.ErrBusy) {
			return nil
		}
		return err
	})
	for _, isFree := range free {
		if isFree {
			f.Free++
		}
	}
	status, statusErr := p.request(requestStatus)
	f.Lost = status.Lost
	return errors.Join(err, statusErr)
}

func (f *lockReport) print(out io.Writer) {
	n := int64(f.N)
	fmt.Fprintf(out, "%d locks with random names of 22 bytes, held by %d sessions; acquired in %v\n", f.N, f.Sessions, f.LockTime.Round(time.Millisecond))
	fmt.Fprintf(out, "Memory for each lock: %d bytes of live heap (target 400), %d bytes of resident memory.\n", f.Settled.Heap/n, f.Settled.RSS/n)
	fmt.Fprintf(out, "Directly after the locks were acquired: %d and %d, because raft still caches up to 64 MB of the log.\n\n",
		f.Memory.Heap/n, f.Memory.RSS/n)
}

func (f *lockReport) printRounds(out io.Writer, c scaleConfig) {
	fmt.Fprintf(out, "Lock by %d goroutines with %d sessions, which lock and unlock other locks with random names.\n", c.acquirers, numConnections)
	fmt.Fprintf(out, "during: Lock overlapped a snapshot (from %v before its file appeared until %v after it was complete); after: within %v after that; quiet: all others\n", marginBefore, marginAfter, recoveryTime)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "snapshot\ttook\tquiet: n\tp50\tp99\tp99.9\tduring: n\tp50\tp99\tp99.9\tafter: p99.9\tduring/quiet p99.9\t")
	line := func(name string, r roundReport) {
		fmt.Fprintf(w, "%s\t%v\t%d\t%v\t%v\t%v\t%d\t%v\t%v\t%v\t%v\t%.2f\t\n", name, r.Snapshot.Round(time.Millisecond),
			r.Quiet.N, roundTime(r.Quiet.P50), roundTime(r.Quiet.P99), roundTime(r.Quiet.P999),
			r.During.N, roundTime(r.During.P50), roundTime(r.During.P99), roundTime(r.During.P999), roundTime(r.After.P999), r.ratio())
	}
	for i, r := range f.Rounds {
		line(fmt.Sprint(i+1), r)
	}
	line("all", f.All)
	_ = w.Flush() // errors are ignored, as for all other output
	fmt.Fprintf(out, "The last snapshot has %.1f MB. The target of the last column is 1.5.\n\n", float64(f.Snapshot.Bytes)/1e6)
}

func (f *lockReport) printRestart(out io.Writer) {
	fmt.Fprintf(out, "The node exited %v after SIGTERM. It restarted from the snapshot of entry %d and %d later entries, and was ready after %v, with %v of CPU time (target 5s).\n",
		f.StopTime.Round(time.Millisecond), f.Snapshot.Index, f.Replayed, f.RestartTime.Round(10*time.Millisecond), f.CPUTime)
	fmt.Fprintf(out, "After the restart, %d of %d checked locks are free and %d holds are lost (both must be 0). The node has %d MB of heap and %d MB of resident memory.\n\n",
		f.Free, f.Sampled, f.Lost, f.Restarted.Heap>>20, f.Restarted.RSS>>20)
}

func roundTime(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }
