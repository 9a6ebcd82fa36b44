package disk_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/backup"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/overlay"
)

var sweepPoints = flag.Int("sweep", 0, "run TestSweep, and let each of its parts fail up to this many operations, chosen at random")

// sweepTime returns the time by which a sweep may run longer than other tests.
func sweepTime() time.Duration { return time.Duration(*sweepPoints) * 10 * time.Second }

func needSweep(t *testing.T) {
	t.Helper()
	if *sweepPoints == 0 {
		t.Skip("run make crash")
	}
	if err := disk.Available(); err != nil {
		t.Skip(err)
	}
}

// smallFiles make a node begin new log files, compact its log and write backups within a few seconds.
var smallFiles = []overlay.Edit{
	{File: "raftstore/hraft/config.go", Old: "c.TrailingEntries, 4<<10", New: "c.TrailingEntries, 5"},
	{File: "raftstore/hraft/disk.go", Old: "wal.WithMetaStore(&db),", New: "wal.WithMetaStore(&db), wal.WithSegmentSize(64<<10),"},
	{File: "internal/node/etcd/config.go", Old: "snapshotCount = 2_000", New: "snapshotCount = 50"},
	{File: "internal/node/etcd/small.go", New: "package etcd\nimport \"go.etcd.io/etcd/server/v3/storage/wal\"\nfunc init() { wal.SegmentSizeBytes = 128 << 10 }"},
	{File: "internal/node/schedule.go", Old: "minBackupInterval = time.Minute", New: "minBackupInterval = time.Second"},
}

// TestSweep records the file operations of a start, of a running node that takes snapshots, compacts its log and writes
// backups, and of coordd snapshot. It then lets them fail one by one, on one node or on all. After the error has cleared
// and the nodes have restarted, the cluster must have all its data, and no node may have taken its data for damaged.
func TestSweep(t *testing.T) {
	needSweep(t)
	t.Parallel()
	binary := daemons.BuildForTest(t, daemons.CoorddPackage, smallFiles...)
	for _, engine := range []string{"raft", "etcd"} {
		for _, part := range []sweepPart{
			{"start of one", 1, (*sweep).start, "data", 120}, {"start of all", 3, (*sweep).start, "data", 120},
			{"work of one", 1, (*sweep).work, "", 30}, {"work of all", 3, (*sweep).work, "", 30},
			{"offline backup", 1, (*sweep).backUp, "", 60},
		} {
			t.Run(engine+"/"+part.name, func(t *testing.T) {
				t.Parallel()
				s := newSweep(t, binary, engine, part)
				all := s.record()
				s.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				tried, failed := all[:min(len(all), *sweepPoints)], 0
				for _, p := range tried {
					reached, err := s.try(p, s.random.IntN(2) == 0)
					testenv.Must(t, err)
					if reached {
						failed++
					}
				}
				t.Logf("tried %d of %d operations; %d occurred again and failed", len(tried), len(all), failed)
			})
		}
	}
}

// The sweep notices a node that takes an unreadable snapshot for a lost one.
func TestSweepFindsSkippedSnapshot(t *testing.T) {
	needSweep(t)
	t.Parallel()
	binary := daemons.BuildForTest(t, daemons.CoorddPackage, append(slices.Clip(smallFiles),
		overlay.Edit{File: "raftstore/hraft/snapshots.go", Old: "if isSystemError(err) {", New: "if false {"},
		overlay.Edit{File: "raftstore/hraft/damage.go", Old: "cmp.Or(unreadable, err)", New: "cmp.Or(err, unreadable)"})...)
	s := newSweep(t, binary, "raft", sweepPart{"start of all", 3, (*sweep).start, "data", 0})
	for _, p := range s.record() {
		if !strings.HasSuffix(p.path, "meta.json") {
			continue
		}
		_, err := s.try(p, true)
		if errors.Is(err, hraft.ErrDamaged) {
			t.Log(err)
			return
		}
		testenv.Must(t, err)
	}
	t.Error("the sweep found nothing")
}

// A point is the nth operation of one kind on one file.
type point struct {
	op   disk.Op
	path string // see pattern
	nth  int
}

var varyingName = regexp.MustCompile(`[0-9a-f]{8,}|[A-Z0-9]{6,}|[0-9]+`)

// pattern returns a path without the numbers and random parts that differ from run to run.
func pattern(path string) string { return varyingName.ReplaceAllString(path, "#") }

// A sweepPart is what the first few nodes of a cluster do while their disks are faulty.
type sweepPart struct {
	name   string
	faulty int // number of nodes
	// run calls inject when the faults are to begin, and await to wait for their effect.
	run     func(s *sweep, inject, await func()) error
	dir     string // the only directory whose operations fail, or ""
	lookups int    // see record; later lookups only repeat the same steps
}

// A sweep is a cluster of three nodes, with a user that works all the time and holds a lock.
type sweep struct {
	*testCluster
	sweepPart
	logged []int // the length of each node's log at the last check
}

func newSweep(t *testing.T, binary, engine string, part sweepPart) *sweep {
	c := newTestCluster(t, binary, 3, "--engine", engine, "--snapshot-entries", "20", "--backup-interval", "1s", "--backup-keep", "1")
	for _, n := range c.nodes {
		n.Args = append(n.Args, "--backup-dir", backupDir(n))
	}
	testenv.Must(t, c.cluster.Start(c.ctx))
	u := c.newUser(0)
	u.filling = strings.Repeat("x", 4<<10)
	held, err := c.client.Mutex("held").LockContext(c.ctx)
	testenv.Must(t, err)
	working, stop := context.WithCancel(c.ctx)
	var user sync.WaitGroup
	user.Go(func() {
		for pace := time.Tick(25 * time.Millisecond); working.Err() == nil; <-pace {
			if err := u.work(working); err != nil && working.Err() == nil {
				t.Errorf("user: %v", err)
				return
			}
		}
	})
	t.Cleanup(func() {
		stop()
		user.Wait()
	})
	t.Cleanup(func() {
		if err := held.Err(); err != nil {
			t.Errorf("the lock that was held during all faults: %v", err)
		}
	})
	c.awaitOps(4 * keys)
	return &sweep{testCluster: c, sweepPart: part, logged: make([]int, len(c.nodes))}
}

func backupDir(n *daemons.Node) string { return filepath.Join(filepath.Dir(n.Data), "backups") }

// record runs the part without faults, and returns the first node's operations. Every system call that takes a path
// looks up a top-level directory, so these lookups stand for all calls such as stat. Of the other operations on a file,
// only the first few are distinct steps.
func (s *sweep) record() (all []point) {
	const maxOthers = 3
	counts := map[point]int{}
	var remove func()
	testenv.Must(s.t, s.run(s, func() {
		remove = s.disks[0].Inject(disk.Fault{Ops: disk.All, Files: s.dir, Match: func(op disk.Op, path string) bool {
			counts[point{op: op, path: pattern(path)}]++
			return false
		}})
	}, func() { s.awaitOps(s.acknowledged.Load() + 3*keys) }))
	remove()
	for _, p := range slices.SortedFunc(maps.Keys(counts), func(a, b point) int { return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(a.op, b.op)) }) {
		limit := maxOthers
		if p.op == disk.Lookup && strings.Contains(p.path, "/") {
			continue
		} else if p.op == disk.Lookup {
			limit = s.lookups
		}
		for nth := range min(counts[p], limit) {
			all = append(all, point{p.op, p.path, nth})
		}
	}
	testenv.Must(s.t, s.recover())
	return all
}

// try lets an operation fail with a random error, and checks the cluster after a restart. If lasting is true, the
// operation keeps failing until then. try reports whether the operation occurred.
func (s *sweep) try(p point, lasting bool) (reached bool, err error) {
	fault := disk.Fault{
		Ops: p.op, Match: func(_ disk.Op, path string) bool { return pattern(path) == p.path }, After: p.nth,
		Err: []syscall.Errno{syscall.EACCES, syscall.EMFILE, syscall.ENOSPC, syscall.EIO}[s.random.IntN(4)],
	}
	if !lasting {
		fault.Times = 2 // the kernel itself repeats a failed lookup or read once
	}
	faults := func() (sum uint64) {
		for _, d := range s.disks {
			sum += d.Stats().Faults
		}
		return sum
	}
	before := faults()
	var removals []func()
	err = s.run(s, func() {
		for _, d := range s.disks[:s.faulty] {
			removals = append(removals, d.Inject(fault))
		}
	}, func() {
		// Give the operation time to occur, and the nodes time to react. Any moment of the restart is valid.
		for tick, left := time.Tick(50*time.Millisecond), 50; left > 0; left-- {
			if <-tick; faults() > before {
				left = min(left, 6)
			}
		}
	})
	for _, remove := range removals {
		remove()
	}
	s.t.Logf("%+v, %v, lasting: %v", p, fault.Err, lasting)
	if err = cmp.Or(err, s.recover()); err != nil {
		err = fmt.Errorf("after %q in operation %+v: %w", fault.Err.Error(), p, err)
	}
	return faults() > before, err
}

func (s *sweep) kill() {
	for _, n := range s.nodes[:s.faulty] {
		if n.PID() != 0 {
			_ = n.Kill() // fails if the node has just exited
			_, _ = n.AwaitExit(s.ctx)
		}
	}
}

func (s *sweep) startNodes() {
	for _, n := range s.nodes[:s.faulty] {
		testenv.Must(s.t, n.Start())
	}
}

func (s *sweep) start(inject, await func()) error {
	s.kill()
	if s.faulty == 1 {
		s.awaitOps(s.acknowledged.Load() + keys) // so that the node has to install a snapshot
	}
	inject()
	s.startNodes()
	for _, n := range s.nodes[:s.faulty] {
		if err := s.awaitStartup(n); err != nil {
			return err
		}
	}
	await()
	return nil
}

// stillStarting matches the errors of Node.Ready before the node listens, and before it has opened its data.
var stillStarting = regexp.MustCompile(`^ask |cluster: starting|engine: not started`)

// awaitStartup waits until a node has opened its data, has found it damaged, or has exited. If the node were killed
// earlier, the sweep would not see what it makes of a fault.
func (s *sweep) awaitStartup(n *daemons.Node) error {
	for deadline := time.After(timeout); ; {
		err := n.Ready(s.ctx)
		if err == nil || !stillStarting.MatchString(err.Error()) {
			return nil
		}
		select {
		case <-n.Done():
			return nil
		case <-deadline:
			return fmt.Errorf("the startup hangs: %w", err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (s *sweep) work(inject, await func()) error {
	inject()
	await()
	return nil
}

// backUp saves the data of a stopped node twice under one name. Whether or not the second run succeeds, the file must
// have the same state as before.
func (s *sweep) backUp(inject, _ func()) error {
	s.kill()
	n := s.nodes[0]
	file := filepath.Join(backupDir(n), "offline")
	save := func() ([]byte, error) {
		ctx, cancel := context.WithTimeout(s.ctx, timeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, n.Binary, "snapshot", "--force", "--data-dir", n.Data, file).CombinedOutput()
		if ctx.Err() != nil {
			s.t.Errorf("coordd snapshot hangs: %s", out)
		}
		return out, err
	}
	if out, err := save(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	want, err := s.inspect(0, "offline")
	if err != nil {
		return err
	}
	inject()
	out, _ := save()
	if strings.Contains(string(out), hraft.ErrDamaged.Error()) {
		return fmt.Errorf("%w: %s", hraft.ErrDamaged, out)
	}
	if got, err := s.inspect(0, "offline"); err != nil || got.Index < want.Index || got.GreatestToken != want.GreatestToken {
		return fmt.Errorf("the backup is %+v, want %+v: %w: %s", got, want, err, out)
	}
	return nil
}

// inspect verifies a backup of a node. It reads the backing directory, which has no faults.
func (s *sweep) inspect(node int, name string) (backup.Header, error) {
	f, err := os.Open(filepath.Join(filepath.Dir(s.nodes[node].Data)+".backing", "backups", name))
	if err != nil {
		return backup.Header{}, err
	}
	defer f.Close()
	header, _, err := backup.Inspect(f)
	return header, err
}

// recover restarts the nodes whose disks were faulty, and checks their logs, their backups and the user's data.
func (s *sweep) recover() error {
	s.kill()
	for i, n := range s.nodes[:s.faulty] {
		log, err := os.ReadFile(n.LogFile)
		testenv.Must(s.t, err)
		_, err = os.Stat(filepath.Join(n.Data, "raft", "damaged"))
		if err == nil || strings.Contains(string(log[s.logged[i]:]), hraft.ErrDamaged.Error()) {
			return fmt.Errorf("%s: %w", n.Name, hraft.ErrDamaged)
		}
		s.logged[i] = len(log)
		backups, _ := filepath.Glob(filepath.Join(backupDir(n), "*.backup"))
		for _, file := range backups {
			if _, err := s.inspect(i, filepath.Base(file)); err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
		}
		if len(backups) == 0 {
			return fmt.Errorf("%s has no backup left", n.Name)
		}
	}
	s.startNodes()
	for _, n := range s.nodes {
		s.awaitReady(n)
	}
	s.awaitOps(s.acknowledged.Load() + keys + 1) // the user checks each key before it replaces it
	return nil
}
