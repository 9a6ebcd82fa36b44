package retry

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

func errorNamed(t *testing.T, name string) error {
	t.Helper()
	switch name {
	case "UNREACHABLE":
		return status.Error(codes.Unavailable, "connection refused")
	case "CLIENT_CLOSED":
		return errors.Join(rpcerror.ErrUnknown, rpcerror.ErrClientClosed)
	}
	st, err := status.New(codes.Unavailable, name).WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: name})
	if err != nil {
		t.Fatal(err)
	}
	return st.Err()
}

func TestPolicyVectors(t *testing.T) {
	data, err := os.ReadFile("../../../clients/vectors/values/policy.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors struct {
		Errors []struct {
			Error       string `json:"error"`
			Startup     Action `json:"startup"`
			Established Action `json:"established"`
		} `json:"errors"`
	}
	if err := json.Unmarshal(data, &vectors); err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{"UNSPECIFIED": true}
	for _, v := range vectors.Errors {
		listed[v.Error] = true
		err := errorNamed(t, v.Error)
		if startup, established := Decide(err, false), Decide(err, true); startup != v.Startup || established != v.Established {
			t.Errorf("%s: got %s and %s, want %s and %s", v.Error, startup, established, v.Startup, v.Established)
		}
	}
	for reason := range coordv1.Reason_value {
		if !listed[strings.TrimPrefix(reason, "REASON_")] {
			t.Errorf("the vectors have no row for %s", reason)
		}
	}
}

func TestReplacedClusterStopsAnEstablishedCall(t *testing.T) {
	if got := Decide(ErrClusterReplaced, true); got != Stop || !errors.Is(ErrClusterReplaced, rpcerror.ErrWrongCluster) {
		t.Errorf("got %s for %v, want stop for a wrong cluster", got, ErrClusterReplaced)
	}
}

func TestParkingEstablishesACall(t *testing.T) {
	var c Call
	if c.Survives(rpcerror.ErrForbidden) {
		t.Error("a call that is starting up survives ErrForbidden")
	}
	if !c.Survives(AfterParking(rpcerror.ErrForbidden)) || !c.Survives(rpcerror.ErrForbidden) {
		t.Error("a call that was parked does not survive ErrForbidden")
	}
}

func TestLogLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l LogLimit
		for second := range 150 {
			if got := l.ShouldLog(); got != (second%60 == 0) {
				t.Errorf("after %d s, ShouldLog returns %v", second, got)
			}
			time.Sleep(time.Second)
		}
	})
}
