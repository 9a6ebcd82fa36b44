package e2e

import (
	"context"
	"errors"
	"fmt"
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
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	tokenRate  = 100 // a second
	tokenBurst = 10
)

// Three processes take tokens as fast as they can for ten seconds, and the leader is killed meanwhile. No
// window of the cluster clock may have more grants than the rate and the burst allow. How close they come
// to that depends on the machine, so the test only logs it.
func TestRateOfProcesses(t *testing.T) {
	t.Parallel()
	const load = 10 * time.Second
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	began := time.Now()
	takers := []*testenv.Process{startRole(ctx, t, c, "take tokens"), startRole(ctx, t, c, "take tokens"), startRole(ctx, t, c, "take tokens")}
	var grants []time.Duration // on the cluster clock
	record := func(line string) time.Duration {
		clock, err := time.ParseDuration(line)
		testenv.Must(t, err)
		grants = append(grants, clock)
		return clock
	}
	readUntil := func(end time.Duration) {
		for _, p := range takers {
			for clock := time.Duration(0); clock < end; {
				clock = record(p.Expect(""))
			}
		}
	}
	first := record(takers[0].Expect(""))
	readUntil(first + load/2)
	killLeader(ctx, t, c)
	readUntil(first + load)
	for _, p := range takers {
		p.Send("")
		for p.Out.Scan() {
			record(p.Out.Text())
		}
		testenv.Must(t, p.Out.Err(), p.Cmd.Wait())
	}
	took := time.Since(began)

	slices.Sort(grants)
	span := grants[len(grants)-1] - grants[0]
	t.Logf("%d grants in %v of the cluster clock and %v of real time", len(grants), span.Round(time.Millisecond), took.Round(time.Millisecond))
	for _, window := range []time.Duration{100 * time.Millisecond, time.Second, load} {
		t.Logf("the fullest window of %v has %d grants; %d are allowed", window, fullestWindow(grants, window), allowedIn(window))
	}
	if span > took {
		t.Error("the cluster clock ran faster than real time")
	}
	testenv.Must(t, checkWindows(grants))
}

// allowedIn returns the most grants that a window may have. The limiter rounds its times to nanoseconds.
func allowedIn(window time.Duration) int {
	return tokenBurst + int((window+time.Nanosecond)*tokenRate/time.Second)
}

// checkWindows checks the window between each two of the sorted grants.
func checkWindows(grants []time.Duration) error {
	for i, from := range grants {
		for j, to := range grants[i:] {
			if most := allowedIn(to - from); j+1 > most {
				return fmt.Errorf("the %v from %v on have %d grants, want at most %d", to-from, from, j+1, most)
			}
		}
	}
	return nil
}

func fullestWindow(grants []time.Duration, window time.Duration) (most int) {
	for i, from := range grants {
		n, _ := slices.BinarySearch(grants[i:], from+window+1)
		most = max(most, n)
	}
	return most
}

// A single token too many is found, even if the total is far below the limit.
func TestCheckWindows(t *testing.T) {
	burst := append([]time.Duration{0}, slices.Repeat([]time.Duration{time.Second}, tokenBurst)...)
	for next, ok := range map[time.Duration]bool{0: false, 9999 * time.Microsecond: false, 10 * time.Millisecond: true} {
		if err := checkWindows(append(burst, time.Second+next)); (err == nil) != ok {
			t.Errorf("a grant %v after the burst: got error %v", next, err)
		}
	}
}

// takeTokens is a process of TestRateOfProcesses. It prints the cluster clock of each grant, which only the
// unary API tells. It has a caller for each node, so that the loss of any node interrupts some calls.
func takeTokens(ctx context.Context) error {
	var nodes []*grpc.ClientConn
	for address := range strings.SplitSeq(os.Getenv("COORD_ENDPOINTS"), ",") {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		nodes = append(nodes, conn)
	}
	var stop atomic.Bool
	var running sync.WaitGroup
	for i := range nodes {
		running.Go(func() {
			if err := (&unaryCaller{nodes, i}).takeUntil(ctx, &stop); err != nil {
				fmt.Println(err) // this is no clock, so it fails the test at once
			}
		})
	}
	err := waitForTest()
	stop.Store(true)
	running.Wait()
	return err
}

// A unaryCaller uses one node until that fails.
type unaryCaller struct {
	nodes   []*grpc.ClientConn
	current int
}

// takeUntil takes its last token after stop is set, and so from the new leader. It repeats an interrupted
// call with the same request id, so that it learns of every grant.
func (u *unaryCaller) takeUntil(ctx context.Context, stop *atomic.Bool) error {
	request := &coordv1.TakeTokensRequest{Name: "api", Bucket: &coordv1.TokenBucket{Rate: tokenRate, Burst: tokenBurst}}
	err := u.retry(ctx, func(conn *grpc.ClientConn) error {
		session, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(testTimeout)})
		request.Lease = session.GetLease()
		return err
	})
	for n, last := 0, false; err == nil && !last; n++ {
		request.RequestId, last = strconv.Itoa(n), stop.Load()
		err = u.retry(ctx, func(conn *grpc.ClientConn) error {
			grant, err := coordv1.NewLimiterServiceClient(conn).TakeTokens(ctx, request)
			if err == nil {
				fmt.Println(grant.GetClock().AsDuration())
			}
			return err
		})
	}
	return err
}

// retry repeats a call on the next node for as long as the cluster is unavailable.
func (u *unaryCaller) retry(ctx context.Context, call func(*grpc.ClientConn) error) error {
	for {
		err := call(u.nodes[u.current])
		if status.Code(err) != codes.Unavailable {
			return err
		}
		u.current = (u.current + 1) % len(u.nodes)
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}
