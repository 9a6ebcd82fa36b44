package gateway_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/frontend/gateway"
)

// answerAfterAMinute is a handler that succeeds after a minute, with lockedJSON.
func answerAfterAMinute(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
	select {
	case <-time.After(time.Minute):
		return &coordv1.LockResponse{}, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func TestErrorsSayWhetherToRepeat(t *testing.T) {
	for _, tt := range []struct {
		code          codes.Code
		reason, limit string
		status        int
		repeat        bool
	}{
		{codes.Unavailable, "NO_LEADER", "", 503, true},
		{codes.Unavailable, "STOPPING", "", 503, true},
		{codes.Unavailable, "RESTORED", "", 503, true},
		{codes.Unknown, "UNKNOWN_OUTCOME", "", 500, true},
		{codes.ResourceExhausted, "OVERLOADED", "", 429, true},
		{codes.ResourceExhausted, "LIMIT", "connection", 429, true},
		{codes.ResourceExhausted, "LIMIT", "client", 429, true},
		{codes.Unavailable, "", "", 503, true},
		{codes.DeadlineExceeded, "", "", 504, true},
		{codes.Canceled, "", "", 499, true},
		{codes.ResourceExhausted, "LIMIT", "waiters", 429, false},
		{codes.ResourceExhausted, "", "", 429, false},
		{codes.Aborted, "BUSY", "", 409, false},
		{codes.Aborted, "TIMED_OUT", "", 409, false},
		{codes.FailedPrecondition, "SESSION_OVER", "", 400, false},
		{codes.FailedPrecondition, "WRONG_CLUSTER", "", 400, false},
		{codes.Unauthenticated, "UNAUTHENTICATED", "", 401, false},
		{codes.Internal, "", "", 500, false},
	} {
		st, err := status.New(tt.code, "why").WithDetails(&errdetails.ErrorInfo{Reason: tt.reason, Metadata: map[string]string{"limit": tt.limit}})
		if err != nil {
			t.Fatal(err)
		}
		g := serve(t, failWith(st.Err()))
		e := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", "{}", "Prefer", "wait=600"), tt.status).Error
		if e.Repeat != tt.repeat || e.Reason != tt.reason || e.RetryAfter != "" {
			t.Errorf("%+v: error is %+v", tt, e)
		}
	}
}

func TestErrorHasTheServersDelay(t *testing.T) {
	g, _ := serveStub(t)
	e := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["overloaded"]}`), http.StatusTooManyRequests).Error
	if e.RetryAfter != "0.2s" {
		t.Errorf("retry_after is %q, want 0.2s", e.RetryAfter)
	}
}

func TestMissingCertificateHasAReason(t *testing.T) {
	w := httptest.NewRecorder()
	gateway.WriteUnauthenticated(w)
	if e := wantError(t, w.Result(), http.StatusUnauthorized).Error; e.Reason != "UNAUTHENTICATED" || e.Repeat {
		t.Errorf("error is %+v", e)
	}
}

func TestPreferWait(t *testing.T) {
	const ignored = time.Minute
	synctest.Test(t, func(t *testing.T) {
		g := serve(t, answerAfterAMinute)
		for prefer, want := range map[string]time.Duration{
			"wait=5":                            5 * time.Second,
			"wait=1.5":                          1500 * time.Millisecond,
			"wait=0":                            100 * time.Millisecond,
			`respond-async, WAIT = "2" ; a=b`:   2 * time.Second,
			"wait=3, wait=4":                    3 * time.Second,
			`note="a\", wait=1, b", wait=6`:     6 * time.Second,
			"wait=99999999999999999999999999.5": ignored,
			"return=minimal; wait=1":            ignored,
			"wait":                              ignored,
			"wait=-1":                           ignored,
			"wait=1s":                           ignored,
			"wait=1e0":                          ignored,
			"wait=NaN":                          ignored,
			"":                                  ignored,
		} {
			begin := time.Now()
			r := request(t, g, http.MethodPost, "/v1/locks:lock", "{}", "Prefer", prefer)
			if d := time.Since(begin); d != want {
				t.Errorf("Prefer: %s: the answer came after %v, want %v", prefer, d, want)
			}
			if want == ignored {
				wantBody(t, r, lockedJSON)
			} else if e := wantError(t, r, http.StatusConflict).Error; e.Reason != "WAITING" || !e.Repeat {
				t.Errorf("Prefer: %s: error is %+v", prefer, e)
			}
		}
	})
}

func TestCallsThatCannotWaitIgnorePrefer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serve(t, answerAfterAMinute)
		wantBody(t, request(t, g, http.MethodPost, "/v1/locks:unlock", "{}", "Prefer", "wait=1"), lockedJSON)
		wantBody(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"try": true}`, "Prefer", "wait=1"), lockedJSON)
	})
}

// A client repeats WAITING at the same node, which would not help here.
func TestNodeWithoutLeaderDoesNotAnswerWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serveAt(t, fakeServer{handle: answerAfterAMinute})
		e := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", "{}", "Prefer", "wait=1"), http.StatusServiceUnavailable).Error
		if e.Reason != "NO_LEADER" || !e.Repeat || e.Message != e.Metadata["op"]+": "+e.Metadata["cause"]+"; "+e.Metadata["hint"] {
			t.Errorf("error is %+v", e)
		}
	})
}

func TestAnswersNameClusterAndLeader(t *testing.T) {
	g, _ := serveStub(t)
	for _, path := range []string{"/v1/objects:describe", "/v1/objects:watch"} {
		h := request(t, g, http.MethodGet, path, "").Header
		if h.Get("Coord-Cluster") != "c1/e1" || h.Get("Coord-Leader") != "n1:7600" {
			t.Errorf("%s: headers are %v", path, h)
		}
	}
	h := request(t, serveAt(t, fakeServer{handle: new(stub).handle}), http.MethodPost, "/v1/locks:lock", `{"names": ["x"]}`).Header
	if h["Coord-Cluster"] != nil || h["Coord-Leader"] != nil {
		t.Errorf("a node that knows neither sends the headers %v", h)
	}
}
