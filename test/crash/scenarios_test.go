package crash

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Each scenario brings the victim to its point, and returns when the victim has crashed.

// In firstStart, the victim crashes while it starts for the first time, in a new cluster that
// clients already use. If the cluster has several nodes, the victim is the one that forms it.
func firstStart(c *cluster) {
	c.armVictim()
	for _, n := range c.Nodes() {
		testenv.Must(c.t, n.Start())
	}
	c.startWriting()
	c.awaitCrash()
}

// In firstStartOfFollower, another node forms the cluster.
func firstStartOfFollower(c *cluster) {
	c.victim = c.Nodes()[1]
	firstStart(c)
}

// In lead, the victim leads while clients write, and open and close sessions.
func lead(c *cluster) {
	c.startAll()
	c.restartArmed()
	for i := 0; c.victim.PID() != 0; i++ {
		c.makeVictimLead() // again, because a slow machine may have elected another node
		c.useSession(c.Nodes()[i%len(c.Nodes())])
	}
	c.awaitCrash()
}

// In follow, the victim forwards calls to the leader.
func follow(c *cluster) {
	c.startAll()
	c.restartArmed()
	for c.unlessCrashed(c.victim.AwaitReady) {
		if st, err := c.victim.Status(c.ctx); err == nil && st.GetLeading() {
			c.t.Logf("transfer the leadership away from %s: %v", c.victim.Name, c.transfer(c.victim, ""))
		}
		c.useSession(c.victim)
	}
	c.awaitCrash()
}

// useSession opens a session with unary calls, locks, and closes the session. It ignores errors,
// because the victim may crash at any moment.
func (c *cluster) useSession(n *daemons.Node) {
	conn, err := grpc.NewClient(n.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(c.t, err)
	defer conn.Close()
	sessions := coordv1.NewSessionServiceClient(conn)
	opened, err := sessions.OpenSession(c.ctx, &coordv1.OpenSessionRequest{})
	if err != nil {
		return
	}
	_, _ = coordv1.NewLockServiceClient(conn).Lock(c.ctx, &coordv1.LockRequest{Lease: opened.GetLease(), RequestId: "1", Names: []string{"unary"}})
	_, _ = sessions.CloseSession(c.ctx, &coordv1.CloseSessionRequest{Lease: opened.GetLease()})
}

// In transferLeadership, the victim leads and is asked to hand over.
func transferLeadership(c *cluster) {
	c.startAll()
	c.restartArmed()
	c.makeVictimLead()
	if err := c.transfer(c.victim, ""); err == nil {
		c.t.Error("the crashed node reports a completed transfer")
	}
	c.awaitCrash()
}

// In stop, the victim leads and gets SIGTERM.
func stop(c *cluster) {
	c.startAll()
	c.restartArmed()
	c.makeVictimLead()
	testenv.Must(c.t, c.victim.Signal(syscall.SIGTERM))
	c.awaitCrash()
}

// In receiveSnapshot, the victim was stopped for so long that the leader has to send it a snapshot.
func receiveSnapshot(c *cluster) {
	c.startAll()
	for newestSnapshot(c.victim) == 0 { // the victim needs one of its own to start from
		c.writes.await(10)
	}
	testenv.Must(c.t, c.victim.Terminate())
	leader, err := c.Leader(c.ctx)
	testenv.Must(c.t, err)
	st, err := leader.AwaitStatus(c.ctx)
	testenv.Must(c.t, err)
	for _, n := range c.Nodes()[1:] {
		for newestSnapshot(n) < st.GetAppliedIndex()+50 {
			c.writes.await(10)
		}
	}
	c.armVictim()
	testenv.Must(c.t, c.victim.Start())
	c.awaitCrash()
}

// newestSnapshot returns the last entry in the newest snapshot of a node, or 0 if there is none.
func newestSnapshot(n *daemons.Node) (entry uint64) {
	dirs, _ := filepath.Glob(filepath.Join(n.Data, "raft", "snapshots", "*-*-*")) // term, entry, time
	for _, dir := range dirs {
		parts := strings.Split(filepath.Base(dir), "-")
		if index, err := strconv.ParseUint(parts[1], 10, 64); err == nil && !strings.HasSuffix(dir, ".tmp") {
			entry = max(entry, index)
		}
	}
	return entry
}

// damageData overwrites the file in which a node notes the end of its log. The node must not run.
func (c *cluster) damageData(n *daemons.Node) {
	path := filepath.Join(n.Data, "raft", "written")
	info, err := os.Stat(path)
	testenv.Must(c.t, err)
	testenv.Must(c.t, os.WriteFile(path, make([]byte, info.Size()), 0o600))
}

// giveUpData lets a node find out that its data are damaged. It then gives them up and exits.
func (c *cluster) giveUpData(n *daemons.Node) {
	c.damageData(n)
	testenv.Must(c.t, n.Start())
	if code, err := n.AwaitExit(c.ctx); err != nil || code != 1 {
		c.t.Fatalf("a node with damaged data exits with %d, %v", code, err)
	}
}

// In findDamagedData, the victim crashes while it gives up its damaged data.
func findDamagedData(c *cluster) {
	c.startAll()
	testenv.Must(c.t, c.victim.Terminate())
	c.damageData(c.victim)
	c.armVictim()
	testenv.Must(c.t, c.victim.Start())
	c.awaitCrash()
}

// In replaceDamagedData, the victim has given up its data and starts as a new node.
func replaceDamagedData(c *cluster) {
	c.startAll()
	testenv.Must(c.t, c.victim.Terminate())
	c.giveUpData(c.victim)
	c.armVictim()
	testenv.Must(c.t, c.victim.Start())
	c.awaitCrash()
}

// In replaceMember, the victim leads and replaces another member, which has given up its data.
func replaceMember(c *cluster) {
	c.startAll()
	c.restartArmed()
	c.makeVictimLead()
	other := c.Nodes()[1]
	testenv.Must(c.t, other.Terminate())
	c.giveUpData(other)
	testenv.Must(c.t, other.Start())
	c.awaitCrash()
}

// In addMember, the victim leads and adds a fourth member.
func addMember(c *cluster) {
	c.startAll()
	c.restartArmed()
	c.makeVictimLead()
	fourth, err := c.Add("n4")
	testenv.Must(c.t, err)
	testenv.Must(c.t, fourth.Start(), fourth.AwaitServing(c.ctx))
	add := func(service coordv1.ClusterServiceClient) error {
		_, err := service.AddMember(c.ctx, &coordv1.AddMemberRequest{PeerAddress: fourth.Peer})
		return err
	}
	_ = c.call(c.victim, add) // the victim may crash before it answers
	c.awaitCrash()
	testenv.Eventually(c.t, func() error { return c.call(c.Nodes()[1], add) }) // it is harmless to ask again
}

// In restoreBackup, the victim is alone and has lost its data. It crashes while it restores a
// backup. After that the same backup can be restored again.
func restoreBackup(c *cluster) {
	const elements = 100
	forEachElement := func(call func(m *client.Map[int, int], i int) error) {
		cl, err := client.Dial(c.ctx, c.Target(), client.WithTTL(writerTTL))
		testenv.Must(c.t, err)
		m := client.NewMap[int, int](cl, "backup")
		for i := range elements {
			err := call(m, i)
			for errors.Is(err, client.ErrUnknown) && c.ctx.Err() == nil { // the short lease has ended
				err = call(m, i)
			}
			testenv.Must(c.t, err)
		}
		testenv.Must(c.t, cl.Close())
	}
	testenv.Must(c.t, c.Start(c.ctx))
	forEachElement(func(m *client.Map[int, int], i int) error { return m.StoreContext(c.ctx, i, i) })
	backup := c.saveBackup()
	testenv.Must(c.t, c.victim.Terminate(), os.RemoveAll(c.victim.Data))
	c.armVictim()
	testenv.Must(c.t, c.victim.Start(), c.victim.AwaitReady(c.ctx))
	if err := c.restore(backup); err == nil {
		c.t.Error("the crashed node reports a completed restore")
	}
	c.awaitCrash()
	c.victim.Env = nil
	testenv.Must(c.t, c.victim.Start(), c.victim.AwaitReady(c.ctx))
	c.t.Logf("restore again: %v", c.restore(backup)) // refused if the first restore was complete
	forEachElement(func(m *client.Map[int, int], i int) error {
		if v, ok, err := m.LoadContext(c.ctx, i); err != nil || !ok || v != i {
			c.t.Errorf("element %d of the backup is %d, %v, %v", i, v, ok, err)
		}
		return nil
	})
	testenv.Must(c.t, c.victim.Terminate())
}

func (c *cluster) saveBackup() (parts [][]byte) {
	c.t.Helper()
	testenv.Must(c.t, c.call(c.victim, func(service coordv1.ClusterServiceClient) error {
		stream, err := service.SaveSnapshot(c.ctx, &coordv1.SaveSnapshotRequest{})
		for err == nil {
			var part *coordv1.SaveSnapshotResponse
			if part, err = stream.Recv(); err == nil {
				parts = append(parts, part.GetData())
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}))
	return parts
}

func (c *cluster) restore(parts [][]byte) error {
	return c.call(c.victim, func(service coordv1.ClusterServiceClient) error {
		stream, err := service.RestoreSnapshot(c.ctx)
		for i := 0; err == nil && i < len(parts); i++ {
			err = stream.Send(&coordv1.RestoreSnapshotRequest{Data: parts[i]})
		}
		if err == nil || errors.Is(err, io.EOF) { // CloseAndRecv returns the reason of an early end
			_, err = stream.CloseAndRecv()
		}
		return err
	})
}
