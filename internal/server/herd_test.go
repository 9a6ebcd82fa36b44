package server_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/testenv"
)

// wantSpread checks that an event ends a few calls immediately, and many calls over the time that a leader needs for them.
func wantSpread(t *testing.T, call func(*testing.T, *node), event func(*node)) {
	runEach(t, map[string]int64{"few": 10, "many": 400}, func(t *testing.T, size int64) {
		n := startLeader(t)
		n.engine.follow("n2")
		synctest.Wait()
		var calls sync.WaitGroup
		took, began := make([]time.Duration, size), time.Now()
		for i := range took {
			calls.Go(func() {
				call(t, n)
				took[i] = time.Since(began)
			})
		}
		synctest.Wait()
		event(n)
		calls.Wait()
		if first, last, want := slices.Min(took), slices.Max(took), admission.TimeToAdmit(size); first > want/4 || last < want*3/4 || last > want {
			t.Errorf("the calls ended after %v to %v, want them spread over %v", first, last, want)
		}
	})
}

func awaitNextLeader(ctx context.Context, n *node) (*coordv1.AwaitLeaderResponse, error) {
	state, _ := n.engine.State()
	return coordv1.NewClusterServiceClient(n.conn).AwaitLeader(ctx, &coordv1.AwaitLeaderRequest{AfterTerm: state.Term})
}

func TestNewLeaderIsAnnouncedGradually(t *testing.T) {
	wantSpread(t, func(t *testing.T, n *node) {
		if r, err := awaitNextLeader(t.Context(), n); !r.GetLeading() {
			t.Errorf("got %v, %v", r, err)
		}
	}, func(n *node) { n.engine.lead() })
}

func TestShutdownEndsCallsGradually(t *testing.T) {
	wantSpread(t, func(t *testing.T, n *node) {
		if _, err := awaitNextLeader(t.Context(), n); rpcerror.ReasonOf(err) != coordv1.Reason_REASON_STOPPING {
			t.Error(err)
		}
	}, func(n *node) { testenv.Must(n.t, n.server.Stop(n.t.Context())) })
}

func TestLeaderPacesStreamsButNotRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 400
		n := startLeader(t)
		service, began := coordv1.NewSessionServiceClient(n.conn), time.Now()
		var attaching sync.WaitGroup
		for i := range uint64(streams) {
			attaching.Go(func() { newStreamClient(t, service, i+1) })
		}
		synctest.Wait()
		_, err := service.Renew(t.Context(), &coordv1.RenewRequest{})
		testenv.Must(t, err)
		if d := time.Since(began); d != 0 {
			t.Errorf("Renew waited for %v", d)
		}
		attaching.Wait()
		if d, want := time.Since(began), admission.TimeToAdmit(streams); (d - want).Abs() > want/10 {
			t.Errorf("the sessions attached in %v, want %v", d, want)
		}
		began = time.Now()
		if err := n.server.Stop(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("a node without a successor took %v to shut down: %v", time.Since(began), err)
		}
	})
}

func TestFormerLeaderLingers(t *testing.T) {
	runEach(t, map[string]bool{"transfer reported at once": false, "transfer reported late": true}, func(t *testing.T, late bool) {
		const streams = 400
		n, _ := startLeaderWithPeer(t, machine.Version)
		n.engine.reportsLate.Store(late)
		for i := range uint64(streams) {
			newStreamClient(t, coordv1.NewSessionServiceClient(n.conn), i+1)
		}
		began := time.Now()
		testenv.Must(t, n.server.Stop(t.Context()))
		if d, want := time.Since(began), 4*admission.TimeToAdmit(streams); d < want {
			t.Errorf("the node shut down after %v, want at least %v", d, want)
		}
	})
}

func TestFormerLeaderExitsIfItIsElectedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 400
		n, _ := startLeaderWithPeer(t, machine.Version)
		for i := range uint64(streams) {
			newStreamClient(t, coordv1.NewSessionServiceClient(n.conn), i+1)
		}
		began := time.Now()
		time.AfterFunc(time.Millisecond, n.engine.lead)
		testenv.Must(t, n.server.Stop(t.Context()))
		if d, want := time.Since(began), admission.TimeToAdmit(streams); d > want {
			t.Errorf("the node shut down after %v, want at most %v", d, want)
		}
	})
}

func TestStatusCallsShareEngineStatistics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for calls, want := range map[int]int64{3: 3, 50: 20} {
			time.Sleep(time.Second)
			n.engine.statsCalls.Store(0)
			for range calls {
				_, err := n.cluster.Status(t.Context(), &coordv1.StatusRequest{})
				testenv.Must(t, err)
			}
			if got := n.engine.statsCalls.Load(); got != want {
				t.Errorf("%d calls read the statistics %d times, want %d", calls, got, want)
			}
		}
	})
}
