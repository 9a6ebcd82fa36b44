package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Whatever the disk of one node does, the others go on, nothing that was acknowledged is lost, and
// the node logs what is wrong. docs/recovery.md quotes several of these texts.
func TestDisks(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	n := startFaultyNode(ctx, t, func(path string) error { return syscall.Mount("none", path, "tmpfs", 0, "size=200m,mode=700") })
	for _, test := range []struct {
		name string
		run  func(ctx context.Context, t *testing.T, n *faultyNode)
	}{
		{"write fails", testFailedWrite}, // needs a preallocated log
		{"full", testFullDisk},
		{"read-only", testReadOnlyDisk},
		{"log cut in half", func(ctx context.Context, t *testing.T, n *faultyNode) {
			n.damageLog(ctx, t, func(b []byte) []byte { return b[:used(b)/2] }, "the log ends at entry", "was written")
		}},
		{"flipped bit within the log", func(ctx context.Context, t *testing.T, n *faultyNode) {
			n.damageLog(ctx, t, func(b []byte) []byte {
				b[bytes.Index(b, []byte(ledgerLock))] ^= 1
				return b
			}, "checksum mismatch in entry")
		}},
		{"flipped bit in the last entry", func(ctx context.Context, t *testing.T, n *faultyNode) {
			n.damageLog(ctx, t, func(b []byte) []byte { b[used(b)-1] ^= 0x80; return b }, "the log ends at entry", "was written")
		}},
		{"damaged snapshot", testDamagedSnapshot},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(ctx, t, n) })
	}
}

// testFullDisk starts the node on a full disk, with a log that has no preallocated space left. The node
// waits until there is room, and then catches up without a restart.
func testFullDisk(ctx context.Context, t *testing.T, n *faultyNode) {
	needRaft(t)
	waitForText(t, `"member"`, func() string { // a node that has just joined must record that first
		record, _ := os.ReadFile(filepath.Join(n.Data, "node.json"))
		return string(record)
	})
	testenv.Must(t, n.Kill())
	content, err := os.ReadFile(n.lastLogFile(t))
	testenv.Must(t, err, os.Truncate(n.lastLogFile(t), int64(used(content)+8)))
	free := n.fillDisk(t)
	testenv.Must(t, n.Start())
	n.write(ctx, t, 30)
	waitForText(t, "is not ready: the disk is full", func() string {
		status, _ := coordctl(ctx, t, n.cluster, "status")
		return status
	})
	waitForText(t, "free up at least", func() string { return n.newLog(t) })
	free()
	testenv.Must(t, n.AwaitReady(ctx), n.Terminate())
	n.checkRecovery(ctx, t)
}

// fillDisk uses all free space on the node's disk until free is called.
func (n *faultyNode) fillDisk(t *testing.T) (free func()) {
	t.Helper()
	filler, err := os.Create(filepath.Join(n.Data, "filler"))
	testenv.Must(t, err)
	for size := 1 << 20; size >= 4096; {
		if _, err := filler.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	testenv.Must(t, filler.Close())
	return func() { testenv.Must(t, os.Remove(filler.Name())) }
}

// testFailedWrite fills the disk after making a hole in the log's preallocated space. The node cannot
// foresee that its next write fails, as on a copy-on-write file system.
func testFailedWrite(ctx context.Context, t *testing.T, n *faultyNode) {
	needRaft(t)
	log, err := os.OpenFile(n.lastLogFile(t), os.O_RDWR, 0)
	testenv.Must(t, err)
	info, err := log.Stat()
	testenv.Must(t, err)
	content := make([]byte, info.Size())
	_, err = log.ReadAt(content, 0)
	testenv.Must(t, err)
	const keepSize, punchHole, page = 0x1, 0x2, 4096 // flags of linux/falloc.h
	hole := int64(used(content)/page+1) * page
	testenv.Must(t, syscall.Fallocate(int(log.Fd()), keepSize|punchHole, hole, info.Size()-hole), log.Close())
	free := n.fillDisk(t)
	n.write(ctx, t, 50) // more than a page of the log
	n.expectExit(ctx, t, "engine failed, this node cannot continue: write log:", "no space left on device", "free up space on the disk of")
	n.write(ctx, t, 2)
	free()
	n.checkRecovery(ctx, t)
}

// testReadOnlyDisk starts the node on a read-only file system. A running node notices such a disk
// at its next write.
func testReadOnlyDisk(ctx context.Context, t *testing.T, n *faultyNode) {
	testenv.Must(t, n.Kill(), syscall.Mount("none", n.Data, "tmpfs", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	n.expectFailedStart(ctx, t, "read-only file system")
	testenv.Must(t, syscall.Mount("none", n.Data, "tmpfs", syscall.MS_REMOUNT, ""))
	n.checkRecovery(ctx, t)
}

// testDamagedSnapshot damages the newest snapshot. An older one would not help, because the log may
// begin after it.
func testDamagedSnapshot(ctx context.Context, t *testing.T, n *faultyNode) {
	needRaft(t)
	n.write(ctx, t, 20)
	// The kill may interrupt a snapshot. Its directory then ends in .tmp, and the node never reads it.
	finished := filepath.Join(n.Data, "raft", "snapshots", "*[0-9]", "state.bin")
	testenv.Eventually(t, func() error {
		snapshots, err := filepath.Glob(finished)
		if err == nil && len(snapshots) == 0 {
			err = errors.New("there is no snapshot")
		}
		return err
	})
	testenv.Must(t, n.Kill())
	snapshots, err := filepath.Glob(finished)
	testenv.Must(t, err)
	entry := func(snapshot string) (entry int) { // from the name of its directory
		var term, milliseconds int
		_, err := fmt.Sscanf(filepath.Base(filepath.Dir(snapshot)), "%d-%d-%d", &term, &entry, &milliseconds)
		testenv.Must(t, err)
		return entry
	}
	newest := slices.MaxFunc(snapshots, func(a, b string) int { return cmp.Compare(entry(a), entry(b)) })
	n.damageFile(ctx, t, newest, func(b []byte) []byte { b[len(b)/2] ^= 1; return b }, "open snapshot", "CRC mismatch")
}

// Every write to the disk of the leader hangs. With raft, the node ends as far as the kernel lets
// it, and another node leads. With etcd another node leads too, and the node may go on later.
func TestStalledDisk(t *testing.T) {
	t.Parallel()
	const stallLimit = "10s" // a stall of the machine must not end the node before its disk hangs
	ctx := testContext(t)
	image := filepath.Join(t.TempDir(), "image")
	n := startFaultyNode(ctx, t, func(path string) error {
		out, err := exec.CommandContext(ctx, "sh", "-c", `truncate -s 200M "$1" && mkfs.ext4 -q "$1" && mount -o loop "$1" "$2"`, "sh", image, path).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return os.RemoveAll(filepath.Join(path, "lost+found"))
	}, "--disk-stall-limit", stallLimit)
	for {
		leader, err := n.cluster.Leader(ctx)
		testenv.Must(t, err)
		if leader == n.Node {
			break
		}
		testenv.Must(t, leader.Kill())
		_, err = n.cluster.Leader(ctx)
		testenv.Must(t, err)
		testenv.Must(t, leader.Start(), leader.AwaitReady(ctx))
	}
	const freeze, thaw = 0xC0045877, 0xC0045878 // FIFREEZE and FITHAW of linux/fs.h
	testenv.Must(t, control(n.Data, freeze))
	frozen := true
	thawOnce := func() {
		if frozen {
			frozen = false
			testenv.Must(t, control(n.Data, thaw))
		}
	}
	t.Cleanup(thawOnce) // the cluster cannot be stopped before
	n.write(ctx, t, 3)
	if onRaft() { // another node may lead before this one notices the stall
		waitForText(t, "the disk has not responded for "+stallLimit, func() string { return n.newLog(t) })
	}
	thawOnce()
	if onRaft() {
		n.expectExit(ctx, t, "engine failed, this node cannot continue:", "the disk has not responded for "+stallLimit)
	} else {
		testenv.Must(t, n.AwaitReady(ctx), n.Terminate())
	}
	n.checkRecovery(ctx, t)
}

// control calls ioctl for the file system at path.
func control(path string, request uintptr) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), request, 0); errno != 0 {
		return fmt.Errorf("ioctl %#x of %s: %w", request, path, errno)
	}
	return nil
}

// ledgerLock is the lock under which entries are written. Its name also marks a place in the log.
const ledgerLock = "lock-of-the-ledger"

// A faultyNode is the third node of a cluster. Tests damage its data, while a client writes to the
// cluster and remembers what was acknowledged.
type faultyNode struct {
	*daemons.Node
	cluster *daemons.Cluster
	others  []*daemons.Node

	client       *client.Client
	acknowledged int // entries 1 to this one
	lastToken    client.Token

	logChecked int // bytes of the log that earlier calls of expectExit have seen
}

// startFaultyNode starts three nodes. The flags are those of the faulty node. Its data are on the
// file system that mount makes, unless mount is nil.
func startFaultyNode(ctx context.Context, t *testing.T, mount func(path string) error, flags ...string) *faultyNode {
	t.Helper()
	if mount != nil && os.Geteuid() != 0 {
		t.Skip("only root can mount the file system that the test needs")
	}
	c := daemons.NewForTest(t, coorddBinary(t), 3, "--snapshot-entries", "20", "--snapshot-interval", "100ms")
	nodes := c.Nodes()
	n := &faultyNode{Node: nodes[2], cluster: c, others: nodes[:2]}
	n.Args = append(n.Args, flags...)
	if mount != nil {
		if err := errors.Join(os.Mkdir(n.Data, 0o700), mount(n.Data)); err != nil {
			t.Skipf("the file system that the test needs cannot be mounted: %v", err)
		}
		t.Cleanup(func() {
			if err := errors.Join(c.Stop(), syscall.Unmount(n.Data, 0)); err != nil {
				t.Error(err)
			}
		})
	}
	testenv.Must(t, c.Start(ctx))
	n.client = dial(ctx, t, c, client.WithTTL(time.Hour))
	n.write(ctx, t, 3)
	return n
}

// write writes entries to a map, each under a lock. All must be acknowledged, and tokens must rise.
func (n *faultyNode) write(ctx context.Context, t *testing.T, entries int) {
	t.Helper()
	ledger := client.NewMap[int, string](n.client, "ledger")
	for range entries {
		testenv.Must(t, n.client.Mutex(ledgerLock).Do(ctx, func(ctx context.Context, token client.Token) error {
			if token <= n.lastToken {
				t.Errorf("token %v comes after %v", token, n.lastToken)
			}
			n.lastToken = token
			return ledger.StoreContext(ctx, n.acknowledged+1, "acknowledged")
		}))
		n.acknowledged++
	}
}

// checkLedger checks that the cluster has all acknowledged entries.
func (n *faultyNode) checkLedger(ctx context.Context, t *testing.T) {
	t.Helper()
	entries := 0
	for _, err := range client.NewMap[int, string](n.client, "ledger").All(ctx) {
		testenv.Must(t, err)
		entries++
	}
	if entries != n.acknowledged {
		t.Errorf("the cluster has %d entries, and has acknowledged %d", entries, n.acknowledged)
	}
}

// newLog returns what the node has logged since the last call of expectExit.
func (n *faultyNode) newLog(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(n.LogFile)
	testenv.Must(t, err)
	return string(b[n.logChecked:])
}

// expectExit waits until the node exits with 1. Its last message must contain all texts.
func (n *faultyNode) expectExit(ctx context.Context, t *testing.T, texts ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	code, err := n.AwaitExit(ctx)
	testenv.Must(t, err)
	log := n.newLog(t)
	n.logChecked += len(log)
	message := log[max(0, strings.LastIndex(log, "coordd: ")):] // two lines if the stop hangs
	t.Logf("exit code %d: %s", code, message)
	for _, text := range texts {
		if code != 1 || !strings.Contains(message, text) {
			t.Errorf("the node exits with %d, and its last message lacks %q:\n%s", code, text, log)
		}
	}
}

// expectFailedStart starts the node, which has to exit. The others go on.
func (n *faultyNode) expectFailedStart(ctx context.Context, t *testing.T, texts ...string) {
	t.Helper()
	testenv.Must(t, n.Start())
	n.expectExit(ctx, t, texts...)
	n.write(ctx, t, 2)
}

// checkRecovery starts the node and kills one of the others, so that the cluster needs this node.
// All acknowledged entries must be there.
func (n *faultyNode) checkRecovery(ctx context.Context, t *testing.T) {
	t.Helper()
	testenv.Must(t, n.Start(), n.AwaitReady(ctx), n.others[0].Kill())
	n.write(ctx, t, 2)
	n.checkLedger(ctx, t)
	testenv.Must(t, n.others[0].Start(), n.others[0].AwaitReady(ctx), n.AwaitReady(ctx))
}

// lastLogFile returns the file to which the node appends its log.
func (n *faultyNode) lastLogFile(t *testing.T) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Data, "raft", "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("the node has no log: %v", err)
	}
	return files[len(files)-1] // their names begin with the first entry
}

// used returns how many bytes of a log file are written. The rest are zeros.
func used(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// damageLog damages the last file of the log. The entries at its end are in no snapshot, which would
// make up for their loss.
func (n *faultyNode) damageLog(ctx context.Context, t *testing.T, damage func(b []byte) []byte, texts ...string) {
	t.Helper()
	needRaft(t)
	testenv.Must(t, n.Kill())
	args := n.Args
	n.Args = slices.Concat(args, []string{"--snapshot-entries", "1000000"})
	n.checkRecovery(ctx, t) // writes entries that this node must have
	testenv.Must(t, n.Kill())
	n.Args = args
	n.damageFile(ctx, t, n.lastLogFile(t), damage, texts...)
}

// damageFile damages a file of the node, which must not run. At its next start the node gives up
// its data and exits. At the one after, it joins the cluster as a new node in its old place.
func (n *faultyNode) damageFile(ctx context.Context, t *testing.T, file string, damage func(b []byte) []byte, texts ...string) {
	t.Helper()
	b, err := os.ReadFile(file)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(file, damage(b), 0o600))
	n.expectFailedStart(ctx, t, append(texts, "data are damaged", "restart the node: it will rejoin as node")...)
	testenv.Must(t, n.Start())
	n.waitUntilVoter(ctx, t)
	kept, err := filepath.Glob(filepath.Join(n.Data, "raft.damaged-*"))
	testenv.Must(t, err)
	if len(kept) != 1 {
		t.Errorf("the damaged data are kept in %q, want one directory", kept)
	}
	for _, dir := range kept {
		testenv.Must(t, os.RemoveAll(dir))
	}
	testenv.Must(t, n.Terminate())
	n.checkRecovery(ctx, t)
}

// waitUntilVoter waits until the node, whatever its id is now, is one of three voters.
func (n *faultyNode) waitUntilVoter(ctx context.Context, t *testing.T) {
	t.Helper()
	testenv.Eventually(t, func() error {
		st, err := n.Status(ctx)
		if err != nil {
			return err
		}
		voters, isVoter := 0, false
		for _, m := range st.GetMembers() {
			if m.GetVoter() {
				voters++
				isVoter = isVoter || m.GetId() == st.GetNodeId()
			}
		}
		if !isVoter || voters != 3 {
			return fmt.Errorf("the node is a voter: %v; there are %d voters", isVoter, voters)
		}
		return nil
	})
}
