package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	watchBytes   = 4 << 20 // of which an eighth is guaranteed
	watchedBytes = 60_000  // of a value
)

// A watchRig is a cluster with small watch buffers, and one of its nodes that clients connect to.
type watchRig struct {
	*raftCluster
	writer      *streamClient
	node        *clusterNode
	guard       *capacity.Guard // of node
	leaderGuard *capacity.Guard // of the leader
	stored      map[string][]uint64
}

// onLeaderAndFollower runs a test once with watches at the leader, and once with forwarded watches.
func onLeaderAndFollower(t *testing.T, test func(*testing.T, *watchRig)) {
	runEach(t, map[string]int{"leader": 0, "follower": 1}, func(t *testing.T, offset int) { test(t, startWatchRig(t, offset)) })
}

func startWatchRig(t *testing.T, offset int) *watchRig {
	var guards []*capacity.Guard
	c := startClusterWith(t, func(cfg *server.Config, _ *raftstore.Config) {
		cfg.Capacity, cfg.WatchBytes = capacity.NewGuard(cfg.Replica), watchBytes
		guards = append(guards, cfg.Capacity)
	})
	leader := c.leader()
	i := (leader + offset) % 3
	return &watchRig{
		raftCluster: c, writer: newStreamClient(t, c.sessions(leader), 1),
		node: c.nodes[i], guard: guards[i], leaderGuard: guards[leader], stored: map[string][]uint64{},
	}
}

// connect returns a new connection, which buffers only 64 KiB for a watch that is not read.
func (r *watchRig) connect() coordv1.InspectServiceClient {
	conn, err := grpc.NewClient("passthrough:///"+r.node.id+":7600",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithInitialWindowSize(64<<10),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return r.network.Dial(ctx, "client:0", addr) }))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = conn.Close() })
	return coordv1.NewInspectServiceClient(conn)
}

// open starts a watch on a map, and reads the first response.
func (r *watchRig) open(via coordv1.InspectServiceClient, name string, options ...grpc.CallOption) watchStream {
	r.t.Helper()
	w, err := via.Watch(r.t.Context(), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: name}, options...)
	if err != nil {
		r.t.Fatal(err)
	}
	receiveWatch(r.t, w)
	return w
}

// store stores n large values in a map.
func (r *watchRig) store(name string, n int) {
	r.t.Helper()
	for range n {
		r.writer.wantOutcome(r.writer.send(storeBytesOp(name, "k", watchedBytes)), coordv1.Code_CODE_DONE)
		r.stored[name] = append(r.stored[name], r.nodes[r.leader()].replica.Journal.LastRevision())
	}
	synctest.Wait()
}

// readAll reads a watch until it has delivered all values of a map, each once and in order.
func (r *watchRig) readAll(w watchStream, name string) error {
	for want := r.stored[name]; len(want) > 0; {
		response, err := w.Recv()
		if err != nil {
			return err
		}
		if response.GetSkipped() > 0 {
			return errors.New("the watch missed changes")
		}
		for _, c := range response.GetChanges() {
			if c.GetRevision() != want[0] || len(c.GetData()) != watchedBytes {
				r.t.Fatalf("got revision %d with %d bytes, want revision %d", c.GetRevision(), len(c.GetData()), want[0])
			}
			want = want[1:]
		}
	}
	return nil
}

// serving returns the actual memory that the node is charged for connections, watches and buffers.
func (r *watchRig) serving() int64 {
	synctest.Wait()
	return 2 * r.guard.Clients()[capacity.Serving]
}

// fillServing leaves a node's serving class no room.
func fillServing(g *capacity.Guard) {
	g.SetLimits([]capacity.Limit{capacity.NewLimit(capacity.Memory, 460<<20, 100<<20)})
	g.ChargeNode(200 << 20)
}

func TestIdleWatchesCostLittle(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		conn := r.connect()
		r.open(conn, "map")
		before := r.serving()
		for range 10 {
			r.open(conn, "map")
		}
		if each := (r.serving() - before) / 10; each < 8<<10 || each > 32<<10 {
			t.Errorf("an idle watch is charged for %d bytes", each)
		}
	})
}

// Watches that stall together share their buffers, and miss nothing if they are read again.
func TestUnreadWatchesShareTheirBuffers(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		conn := r.connect()
		var watches []watchStream
		for range 30 {
			watches = append(watches, r.open(conn, "map", grpc.UseCompressor(gzip.Name))) // responses are not compressed
		}
		fillServing(r.guard)
		idle := r.serving()
		r.store("map", 12)
		time.Sleep(6 * time.Second)
		if buffered := r.serving() - idle; buffered < watchedBytes || buffered > watchBytes/8 {
			t.Errorf("the watches are charged for %d bytes of buffers", buffered)
		}
		for _, w := range watches {
			if err := r.readAll(w, "map"); err != nil {
				t.Fatal(err)
			}
		}
		if buffered := r.serving() - idle; buffered != 0 {
			t.Errorf("after everything was read, %d bytes are still charged", buffered)
		}
	})
}

func TestStalledWatchesMakeRoomForOthers(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		healthy, stalled := r.open(r.connect(), "healthy"), map[string]watchStream{}
		for i := range 20 {
			stalled[fmt.Sprint(i)] = r.open(r.connect(), fmt.Sprint(i))
		}
		fillServing(r.guard)
		idle := r.serving()
		r.store("unwatched", replica.MaxJournalBytes/2/watchedBytes) // the journal no longer has the revision that the healthy watch saw last
		for name := range stalled {
			r.store(name, 3)
		}
		if buffered := r.serving() - idle; buffered < watchBytes/8 || buffered > watchBytes/8+2*watchedBytes {
			t.Errorf("the watches are charged for %d bytes of buffers, want about %d", buffered, watchBytes/8)
		}
		r.store("healthy", 3)
		if err := r.readAll(healthy, "healthy"); err != nil {
			t.Fatal(err)
		}
		ended := 0
		for name, w := range stalled {
			switch err := r.readAll(w, name); status.Code(err) {
			case codes.OK:
			case codes.Unavailable: // as if the node had crashed, so every client resumes
				ended++
			default:
				t.Errorf("a stalled watch ended with %v", err)
			}
		}
		if ended == 0 || ended == len(stalled) {
			t.Errorf("%d of %d stalled watches ended, want only some", ended, len(stalled))
		}
	})
}

func TestResumingWatchDisplacesAStalledOne(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		idle, stalled := r.open(r.connect(), "idle"), r.open(r.connect(), "stalled")
		r.store("stalled", 3)
		fillServing(r.guard)
		for _, after := range []*uint64{nil, new(r.stored["stalled"][0])} {
			before := r.serving()
			time.Sleep(4 * time.Second)
			w, _ := coordv1.NewInspectServiceClient(r.conns[slices.Index(r.nodes, r.node)]).Watch(t.Context(), &coordv1.WatchRequest{After: after})
			_, err := w.Recv()
			wantReason(t, err, coordv1.Reason_REASON_LIMIT)
			if time.Sleep(time.Second); (r.serving() < before-watchedBytes) != (after != nil) {
				t.Errorf("resuming: %v; the usage has changed from %d to %d", after != nil, before, r.serving())
			}
		}
		if _, err := idle.Recv(); err != nil || r.readAll(stalled, "stalled") == nil {
			t.Errorf("the stalled watch continues, or the idle one has ended: %v", err)
		}
	})
}

func TestLargeStateWaitsForRoom(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		lock := lockOp("lock")
		lock.GetWait().Note = strings.Repeat("n", core.MaxNote)
		r.writer.wantOutcome(r.writer.send(lock), coordv1.Code_CODE_GRANTED)
		conn := r.connect()
		for i := range watchBytes/watchedBytes + 1 {
			r.open(conn, fmt.Sprint(i))
			r.store(fmt.Sprint(i), 2)
		}
		began := time.Now()
		w, err := r.connect().Watch(t.Context(), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "lock"})
		if err != nil {
			t.Fatal(err)
		}
		if holders := receiveWatch(t, w).GetPresent().GetHolders(); len(holders) != 1 || time.Since(began) == 0 {
			t.Errorf("after %v, the watch began with %d holders, want one after a delay", time.Since(began), len(holders))
		}
	})
}

func TestFollowerCannotResumeAtAFullLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWatchRig(t, 1)
		w := r.open(r.connect(), "map")
		fillServing(r.leaderGuard)
		r.store("map", 30)
		wantReason(t, r.readAll(w, "map"), coordv1.Reason_REASON_LIMIT)
	})
}

func TestStalledGatewayWatchesEnd(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		ended := make(chan error, 10)
		for i := range cap(ended) {
			ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}})
			req := &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: fmt.Sprint(i)}
			go func() {
				ended <- r.node.server.Stream(ctx, coordv1.InspectService_Watch_FullMethodName, req, proto.Marshal, func(ctx context.Context, line []byte) error {
					if len(line) > watchedBytes {
						<-ctx.Done()
					}
					return ctx.Err()
				})
			}()
		}
		time.Sleep(time.Second)
		fillServing(r.guard)
		for i := range cap(ended) {
			r.store(fmt.Sprint(i), 1)
		}
		if err := <-ended; status.Code(err) != codes.Canceled {
			t.Errorf("a stalled watch ended with %v", err)
		}
	})
}

// A follower retains the buffers of a watch that nobody reads, even after the leader has changed.
func TestUnreadWatchesCountAgainstTheirFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWatchRig(t, 1)
		conn := r.connect()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w, err := conn.Watch(ctx, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: "map"})
		if err != nil {
			t.Fatal(err)
		}
		receiveWatch(t, w)
		idle := r.serving()
		r.store("map", 5)
		r.crash(r.leader())
		time.Sleep(5 * time.Second)
		if buffered := r.serving() - idle; buffered < 3*watchedBytes {
			t.Errorf("the follower is charged for %d bytes of buffers", buffered)
		}
		cancel()
		if now := r.serving(); now >= idle {
			t.Errorf("after the watch was closed, the charge is %d, want less than %d", now, idle)
		}
	})
}

func TestFullNodeRejectsWatches(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, r *watchRig) {
		fillServing(r.guard)
		for _, after := range []*uint64{nil, new(uint64(0))} {
			w, err := r.connect().Watch(t.Context(), &coordv1.WatchRequest{After: after})
			if err == nil {
				_, err = w.Recv()
			}
			if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "low on memory") {
				t.Errorf("got %v, want RESOURCE_EXHAUSTED because of memory", err)
			}
		}
	})
}
