package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var full = flag.Bool("full", false, "attack with 5,000 silent connections and a million waiting calls, not with a hundredth of that")

// A process attacks the leader with thousands of connections and waiting calls. Meanwhile other
// clients use the cluster. None of them may lose its lease, and no node may use more than 2 GiB of
// memory.
func TestAttack(t *testing.T) {
	// The test is not parallel: the attack would slow down the others. The short attack leaves the
	// clients a long TTL, because the other packages' tests may need the processors for seconds.
	scale, clients, ttl := 100, 20, time.Minute
	if *full {
		scale, clients, ttl = 1, 100, 10*time.Second
	}
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	leader, err := c.Leader(ctx)
	testenv.Must(t, err)
	honest := startHonestClients(ctx, t, c, clients, ttl)
	checkMemory(t, c, "before the attack")

	p := startRole(ctx, t, c, "attack", "E2E_SCALE="+strconv.Itoa(scale), "E2E_CLIENT="+leader.Client, "E2E_PEER="+leader.Peer)
	for line := p.Expect(""); line != attackUnderWay; line = p.Expect("") {
		t.Log(line)
	}
	for last := int64(0); ; time.Sleep(500 * time.Millisecond) { // until the leader has worked through the calls
		waiters := leaderStatus(ctx, t, c).GetCounts().GetWaiters()
		if waiters > 0 && waiters == last {
			t.Logf("%d calls wait", waiters)
			break
		}
		last = waiters
	}
	checkMemory(t, c, "during the attack")
	p.Send("") // the attack ends
	t.Log(p.Expect(""))
	testenv.Must(t, p.Cmd.Wait())
	honest.finish()
	for _, n := range c.Nodes() {
		testenv.Must(t, n.AwaitReady(ctx))
	}
}

func checkMemory(t *testing.T, c *daemons.Cluster, when string) {
	t.Helper()
	const limit = 2 << 30
	for _, n := range c.Nodes() {
		u, err := n.Usage()
		testenv.Must(t, err)
		t.Logf("%s: %s uses %d MiB, at most %d MiB so far", when, n.Name, u.Memory>>20, u.PeakMemory>>20)
		if u.PeakMemory > limit {
			t.Errorf("%s has used %d MiB, more than %d", n.Name, u.PeakMemory>>20, limit>>20)
		}
	}
}

// honestClients have a session each. Each of them keeps one lock, and locks and unlocks another
// one.
type honestClients struct {
	t       *testing.T
	ttl     time.Duration
	clients []*client.Client
	holds   []*client.Hold
	stop    context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex
	times []time.Duration // that Lock and Unlock took
	errs  []error
}

func startHonestClients(ctx context.Context, t *testing.T, c *daemons.Cluster, n int, ttl time.Duration) *honestClients {
	t.Helper()
	h := &honestClients{t: t, ttl: ttl}
	root := dial(ctx, t, c, client.WithTTL(ttl))
	working, stop := context.WithCancel(ctx)
	h.stop = stop
	for i := range n {
		session, err := root.NewSession(ctx, client.WithTTL(ttl))
		testenv.Must(t, err)
		h.clients = append(h.clients, session)
		h.holds = append(h.holds, lock(ctx, t, session, fmt.Sprintf("kept-%d", i)))
		h.running.Go(func() { h.work(working, session.Mutex(fmt.Sprintf("busy-%d", i))) })
	}
	return h
}

func (h *honestClients) work(ctx context.Context, mutex *client.Mutex) {
	tick := time.NewTicker(100 * time.Millisecond) // the load has to come from the attack
	defer tick.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		err := mutex.Do(context.WithoutCancel(ctx), func(context.Context, client.Token) error { return nil })
		h.mu.Lock()
		h.times, h.errs = append(h.times, time.Since(began)), append(h.errs, err)
		h.mu.Unlock()
		<-tick.C
	}
}

// finish ends the clients. It fails the test if one has lost a hold or got an error.
func (h *honestClients) finish() {
	h.t.Helper()
	h.stop()
	h.running.Wait()
	for _, hold := range h.holds {
		h.errs = append(h.errs, hold.Err())
	}
	for _, c := range h.clients {
		h.errs = append(h.errs, c.Close())
	}
	if err := errors.Join(h.errs...); err != nil {
		h.t.Errorf("honest clients: %v", err)
	}
	slices.Sort(h.times)
	quantile := func(q float64) time.Duration {
		return h.times[int(q*float64(len(h.times)-1))].Round(10 * time.Microsecond)
	}
	h.t.Logf("%d honest clients with a TTL of %v locked %d times: p50 %v, p99 %v, longest %v",
		len(h.holds), h.ttl, len(h.times), quantile(.5), quantile(.99), quantile(1))
}

// attackUnderWay is what the attacker prints when it has sent everything.
const attackUnderWay = "the attack is under way"

// attack is the attacker of TestAttack. It goes on until the test ends it.
func attack(ctx context.Context) error {
	scale, err := strconv.Atoi(os.Getenv("E2E_SCALE"))
	if err != nil {
		return err
	}
	clientPort, peerPort := os.Getenv("E2E_CLIENT"), os.Getenv("E2E_PEER")
	a := &attacker{nodes: append([]string{clientPort}, strings.Split(os.Getenv("COORD_ENDPOINTS"), ",")...)}
	a.ctx, a.stop = context.WithCancel(ctx)
	defer a.running.Wait()
	defer a.stop()
	// The greeting of HTTP/2 with an empty SETTINGS frame completes the handshake.
	const greeting = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	for _, phase := range []struct {
		n    int
		what string
		run  func(n int) error
	}{
		{4_000, "silent connections", func(n int) error { return a.connect(n, clientPort, "") }},
		{1_000, "connections that are silent after the greeting", func(n int) error { return a.connect(n, clientPort, greeting) }},
		{1_000, "silent connections to the peer port", func(n int) error { return a.connect(n, peerPort, "") }},
		{200, "streams whose answers are not read", a.askWithoutReading},
		{100, "messages of 2 MiB", func(n int) error { return a.sendLargeMessages(n, clientPort) }},
		{10_000, "streams that are reset at once", func(n int) error { return a.resetStreams(n, clientPort) }},
		{1_000_000, "waiting calls", a.wait},
	} {
		began := time.Now()
		if err := phase.run(phase.n / scale); err != nil {
			return fmt.Errorf("%s: %w", phase.what, err)
		}
		fmt.Printf("%d %s in %v\n", phase.n/scale, phase.what, time.Since(began).Round(time.Millisecond))
	}
	fmt.Println(attackUnderWay)
	err = waitForTest()
	fmt.Printf("%d waiting calls got an answer, %d streams were closed by the node\n", a.answers.Load(), a.closed.Load())
	return err
}

type attacker struct {
	nodes []string // client addresses; the first one led when the attack began

	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	closed  atomic.Int64 // streams that the node has closed
	answers atomic.Int64 // answers to calls that should wait
}

// connect opens n connections, sends the greeting, and keeps the connections until the node closes
// them.
func (a *attacker) connect(n int, address, greeting string) error {
	for range n {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		if _, err := io.WriteString(conn, greeting); err != nil {
			_ = conn.Close() // the node has already closed it
			continue
		}
		a.running.Go(func() {
			stop := context.AfterFunc(a.ctx, func() { _ = conn.Close() })
			defer stop()
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		})
	}
	return nil
}

// dial opens a connection for gRPC with small windows, so that the node soon has to keep answers
// that are not read.
func (a *attacker) dial(address string) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10))
	if err != nil {
		return nil, err
	}
	a.running.Go(func() {
		<-a.ctx.Done()
		_ = conn.Close()
	})
	return conn, nil
}

type stream = grpc.BidiStreamingClient[coordv1.AttachRequest, coordv1.AttachResponse]

// atLeader retries a call on the next node while the cluster is unavailable or is shedding load. On a busy
// machine, the attack can cause either.
func (a *attacker) atLeader(call func(address string) error) error {
	for i := 0; ; i++ {
		err := call(a.nodes[i%len(a.nodes)])
		if code := status.Code(err); code != codes.Unavailable && code != codes.ResourceExhausted {
			return err
		}
		time.Sleep(100 * time.Millisecond) // when a.ctx ends, the call returns another code
	}
}

// openSession opens a session and its stream on a new connection.
func (a *attacker) openSession(address string) (stream, error) {
	conn, err := a.dial(address)
	if err != nil {
		return nil, err
	}
	s, err := coordv1.NewSessionServiceClient(conn).Attach(a.ctx)
	if err != nil {
		return nil, err
	}
	instance, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		return nil, err
	}
	secret := make([]byte, 16)
	rand.Read(secret) // it never fails
	err = s.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: &coordv1.Attach{
		Secret: secret, Instance: instance.Uint64(), Epoch: 1, Ttl: durationpb.New(time.Hour), Who: &coordv1.Who{Name: "attacker"},
	}}})
	if err != nil && !errors.Is(err, io.EOF) { // Recv returns the reason of an early end
		return nil, err
	}
	_, err = s.Recv()
	return s, err
}

func sendOps(s stream, ops []*coordv1.Op) error {
	return s.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: ops}}})
}

// askWithoutReading asks on each of n streams as much as the node accepts, and reads no answer.
func (a *attacker) askWithoutReading(n int) error {
	var opening sync.WaitGroup
	opening.Add(n)
	for range n {
		a.running.Go(func() {
			var s stream
			err := a.atLeader(func(address string) (err error) {
				s, err = a.openSession(address)
				return err
			})
			opening.Done()
			for seq := uint64(1); err == nil; {
				ops := make([]*coordv1.Op, 256)
				for i := range ops {
					describe := &coordv1.Describe{Kind: coordv1.Kind_KIND_LOCK, Name: "attacked"}
					ops[i] = &coordv1.Op{Seq: seq, Op: &coordv1.Op_Describe{Describe: describe}}
					seq++
				}
				err = sendOps(s, ops)
			}
			if a.ctx.Err() == nil {
				a.closed.Add(1)
			}
		})
	}
	opening.Wait()
	return nil
}

// wait sends n calls that have to wait for a lock. It spreads them over as many sessions as the
// limits of a session require. An answer is an error of the call.
func (a *attacker) wait(n int) error {
	const perSession = 60_000
	var sending sync.WaitGroup
	for i := range (n + perSession - 1) / perSession {
		name, last := fmt.Sprintf("attacked-%d", i), min(perSession, n-i*perSession)
		var s stream
		err := a.atLeader(func(address string) (err error) { // until the first calls are in the log
			if s, err = a.openSession(address); err != nil {
				return err
			}
			_ = sendOps(s, waitOps(name, 1, last)) // Recv returns the reason of a failure
			for r := new(coordv1.AttachResponse); err == nil && r.GetOutcomes() == nil; {
				r, err = s.Recv()
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("open session: %w", err)
		}
		a.running.Go(func() {
			for {
				r, err := s.Recv()
				if err != nil {
					return
				}
				a.answers.Add(int64(len(r.GetOutcomes().GetOutcomes())))
			}
		})
		sending.Go(func() {
			for seq := 1 + opsPerMessage; seq <= last; seq += opsPerMessage {
				if sendOps(s, waitOps(name, seq, last)) != nil {
					a.closed.Add(1)
					return
				}
			}
		})
	}
	sending.Wait()
	return nil
}

const opsPerMessage = 500

// waitOps returns the next message of the calls from first to last, which all want one lock.
func waitOps(name string, first, last int) (ops []*coordv1.Op) {
	for seq := first; seq <= last && len(ops) < opsPerMessage; seq++ {
		arm := &coordv1.Arm{Kind: coordv1.Kind_KIND_LOCK, Name: name}
		ops = append(ops, &coordv1.Op{Seq: uint64(seq), Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{Arms: []*coordv1.Arm{arm}}}})
	}
	return ops
}

// sendLargeMessages sends messages that are larger than a node accepts.
func (a *attacker) sendLargeMessages(n int, address string) error {
	conn, err := a.dial(address)
	if err != nil {
		return err
	}
	large := &coordv1.LockRequest{RequestId: strings.Repeat("x", 2<<20)}
	for range n {
		if _, err := coordv1.NewLockServiceClient(conn).Lock(a.ctx, large); err == nil {
			return errors.New("the node accepted a message of 2 MiB")
		}
	}
	return nil
}

func (a *attacker) resetStreams(n int, address string) error {
	conn, err := a.dial(address)
	if err != nil {
		return err
	}
	for range n {
		ctx, cancel := context.WithCancel(a.ctx)
		_, _ = coordv1.NewSessionServiceClient(conn).Attach(ctx) // even a refused stream costs the node something
		cancel()
	}
	return nil
}
