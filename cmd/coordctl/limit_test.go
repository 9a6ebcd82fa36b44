package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/server/apierror"
)

// A rate is printed in a form that gives exactly the same number again, because the cluster compares them.
func TestRates(t *testing.T) {
	for typed, want := range map[string]string{
		"100/m": "100/m", "100/min": "100/m", "100 per minute": "100/m", "10r/s": "10/s", "60/m": "1/s", "0.5/s": "30/m",
		"5000/hour": "5000/h", "300/15m": "20/m", "300 / 15 minutes": "20/m", "3/1h30m": "2/h", "1/100ms": "10/s", "1/7s": "1/7s",
		"1000/day": "1000/d", "1/7d": "1/w", "2/11s": "0.18181818181818182/s", "0": "0", "Inf": "unlimited", "1e308/ms": "unlimited",
	} {
		r, err := parseRate(typed)
		if again, _ := parseRate(r.String()); err != nil || r.String() != want || again != r {
			t.Errorf("%q is %s (%v, read again %v), error %v; want %s", typed, &r, r, again, err, want)
		}
	}
	for _, typed := range []string{"", "100", "/s", "1/", "1/0s", "1/-1s", "-1/s", "NaN/s", "1/month", "1/M", "1/60", "1/s/s"} {
		if r, err := parseRate(typed); err == nil {
			t.Errorf("%q is accepted as %s", typed, &r)
		}
	}
}

// The time that a waiter is told does not include the waiters behind it.
func TestTokenWaitText(t *testing.T) {
	d := &client.Description{Rate: 0.5, Tokens: -12, Waiting: 2, Waiters: []client.Holder{{Count: 3}, {Count: 10}}}
	for place, want := range []string{", about 4s to go", ", about 24s to go", ""} {
		if got := tokenWaitText(d, place); got != want {
			t.Errorf("place %d: %q, want %q", place, got, want)
		}
	}
}

func TestChangesOfLimitersAndMinimumHolds(t *testing.T) {
	for want, c := range map[string]*coordv1.ObjectChange{
		"settings changed; the burst is 7": {Kind: coordv1.Kind_KIND_LIMITER, Type: coordv1.ChangeType_CHANGE_TYPE_RESIZED, Count: 7},
		"deleted or expired":               {Kind: coordv1.Kind_KIND_ONCE, Type: coordv1.ChangeType_CHANGE_TYPE_REMOVED},
		"until its minimum hold is over":   {Type: coordv1.ChangeType_CHANGE_TYPE_DELAYED, EndReason: coordv1.EndReason_END_REASON_RELEASED},
	} {
		if got := new(app).changeText(c); !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end in %q", got, want)
		}
	}
}

func TestGroupsAndReasonsCannotActOnTheTerminal(t *testing.T) {
	const text = "mine\x1b[2J"
	parties := []*coordv1.Party{{Group: text}, {}}
	for _, d := range []*coordv1.Description{
		{Kind: coordv1.Kind_KIND_SEMAPHORE, Holders: parties, Waiters: parties, Waiting: 2},
		{Kind: coordv1.Kind_KIND_CHAN, DeadLetters: []*coordv1.DeadLetter{{Reason: text}}},
	} {
		e := &explainer{app: &app{output: formatWide}}
		x := e.explain(&coordv1.ExplainObjectResponse{Description: d}, nil)
		x.desc = d
		if got := e.text(x); strings.Contains(got, "\x1b") || !strings.Contains(got, "mine") {
			t.Errorf("explain prints %q", got)
		}
	}
}

// An oldInspector is a node without limiters. Its only object is a map.
type oldInspector struct {
	coordv1.UnimplementedInspectServiceServer
}

func (oldInspector) ListObjects(_ context.Context, r *coordv1.ListObjectsRequest) (*coordv1.ListObjectsResponse, error) {
	switch r.GetKind() {
	case coordv1.Kind_KIND_LIMITER:
		return nil, apierror.Invalid("list objects: kind 9 is not known to this version; choose another")
	case coordv1.Kind_KIND_MAP:
		return &coordv1.ListObjectsResponse{Objects: []*coordv1.ObjectSummary{{Kind: r.GetKind(), Name: "config"}}}, nil
	default:
		return &coordv1.ListObjectsResponse{}, nil
	}
}

func TestClusterThatIsNotUpgraded(t *testing.T) {
	target := serve(t, func(s *grpc.Server) { coordv1.RegisterInspectServiceServer(s, oldInspector{}) })
	for _, c := range []struct {
		kinds, want string
		code        int
	}{{"all", "config", 0}, {"limiters", upgradeHint, exitRefused}} {
		var out strings.Builder
		code := run(t.Context(), []string{"--endpoints", target, "--timeout", "60", "get", c.kinds}, nil, &out, &out, nil)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("get %s exits with %d: %s", c.kinds, code, &out)
		}
	}
	// No script may take the refusal for a limit that is reached.
	err := fmt.Errorf("limiter api: %w", errors.ErrUnsupported)
	r := &runner{runOptions: &runOptions{conflictCode: exitNotAcquired}}
	for code, f := range map[int]*failure{exitCoordctl: r.refusal(err, ""), exitRefused: asFailure(sessionError("send", err))} {
		if f.code != code || f.hint != upgradeHint {
			t.Errorf("%v has the exit code %d, want %d", f, f.code, code)
		}
	}
}
