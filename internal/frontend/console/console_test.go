package console

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/server/apierror"
)

// The tests with a real node are in internal/node, and those with a real browser in test/console.

func TestNextStaysInTheConsole(t *testing.T) {
	for next, want := range map[string]string{
		"":                                   "/console/",
		"/console/object?kind=lock&name=a/b": "/console/object?kind=lock&name=a%2Fb",
		"https://example.org/console/graph":  "/console/graph",
		"//example.org/":                     "/console/",
		`/\example.org`:                      "/console/",
		"/console/../debug/pprof/":           "/console/",
		"/console/..":                        "/console/",
		"javascript:alert(1)":                "/console/",
		"/console/?q=\r\nSet-Cookie: a=b":    "/console/",
	} {
		if got := (&view{input: url.Values{"next": {next}}}).Next(); got != want {
			t.Errorf("%q leads to %q, want %q", next, got, want)
		}
	}
}

// coordctl get prints display.Contents, and coordctl describe display.Condition.
func TestSameWordsAsGetAndDescribe(t *testing.T) {
	summary := &coordv1.ObjectSummary{Kind: coordv1.Kind_KIND_MAP, Name: "config", Held: 2, Stored: true}
	if got, want := new(view).newObjectRow(&coordv1.FoundObject{Summary: summary}).State, display.Contents(summary); got != want {
		t.Errorf("the list says %q, want %q", got, want)
	}
	d := &coordv1.Description{Kind: coordv1.Kind_KIND_CHAN, Limit: 10, Held: 2, Stored: true}
	if got, want := new(view).factsOf(&coordv1.ExplainObjectResponse{Description: d})[0].Value.Text, display.Condition(d); got != want {
		t.Errorf("the page of the object says %q, want %q", got, want)
	}
}

func TestUnknownOutcomesAreCalledUnknown(t *testing.T) {
	const unknown, nothing = "The outcome is unknown", "Nothing was done"
	for _, c := range []struct {
		err  error
		want string
	}{
		{apierror.New(coordv1.Reason_REASON_UNKNOWN_OUTCOME, "", "the leader changed", "", nil), unknown},
		{status.FromContextError(context.DeadlineExceeded).Err(), unknown},
		{status.Error(codes.Unavailable, "the connection broke"), unknown},
		{apierror.SafeToRetry("revoke", "the leader could not confirm that the change was committed"), unknown},
		{apierror.Overloaded("revoke", "too much waits"), nothing},
		{apierror.New(coordv1.Reason_REASON_BUSY, "", "the channel is full", "", nil), nothing},
	} {
		if got := problemOfChange(c.err); got.Title != c.want {
			t.Errorf("%v: got %v, want %s", c.err, got, c.want)
		}
	}
}

// A stream looks at the node once in each interval, and nothing does after its end. The bubble would report
// a goroutine that stays.
func TestStreamsAreLimitedAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads atomic.Int64
		c := New(Config{Logger: slog.New(slog.DiscardHandler), Serving: func() error {
			loads.Add(1)
			return errors.New("it starts")
		}})
		stream := func(ctx context.Context) string {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+Path, http.NoBody)
			r.Header.Set("Accept", eventStream)
			c.ServeHTTP(w, r)
			return w.Body.String()
		}
		ctx, leave := context.WithCancel(t.Context())
		var open sync.WaitGroup
		for range maxStreams {
			open.Go(func() {
				if got := stream(ctx); strings.Count(got, "event: page") != 1 || strings.Count(got, "event: same") != 2 || !strings.Contains(got, "it starts") {
					t.Errorf("the stream is:\n%s", got)
				}
			})
		}
		time.Sleep(2*updateInterval + time.Second)
		if got := stream(ctx); !strings.HasPrefix(got, "event: full") {
			t.Errorf("one more stream is:\n%s", got)
		}
		leave()
		open.Wait()
		time.Sleep(time.Hour)
		if got := loads.Load(); got != 3*maxStreams {
			t.Errorf("pages were loaded %d times, want %d", got, 3*maxStreams)
		}
		c.EndStreams()
		if got := stream(t.Context()); !strings.HasPrefix(got, "event: page") {
			t.Errorf("after the others have left, a stream is:\n%s", got)
		}
	})
}

func TestCostlyPagesAreUpdatedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		for _, c := range []struct{ took, pause time.Duration }{
			{time.Millisecond, updateInterval},
			{time.Second, updateInterval}, // one slow update does not count
			{15 * time.Millisecond, 6 * time.Second},
			{time.Second, 6 * time.Second},
			{time.Second, maxUpdateInterval},
			{time.Millisecond, updateInterval},
		} {
			if p.recordDuration(c.took); time.Until(p.next) != c.pause {
				t.Errorf("after %v, the pause is %v, want %v", c.took, time.Until(p.next), c.pause)
			}
		}
	})
}

func TestPreviewsOfPayloads(t *testing.T) {
	for content, want := range map[string]string{
		"":                          "|0 B",
		"grüß\r\n\tdich":            "grüß dich|13 B",
		"a\x00":                     "61 00|2 B, binary",
		strings.Repeat("\xff", 17):  strings.Repeat("ff ", 16) + "…|17 B, binary",
		strings.Repeat("ü", 32<<10): strings.Repeat("ü", 160) + "…|64 KiB",
	} {
		p := newPayload([]byte(content))
		if got := p.Preview() + "|" + p.Size; got != want {
			t.Errorf("%.20q: got %q, want %q", content, got, want)
		}
	}
}

func TestExcerptsOfReasons(t *testing.T) {
	for reason, want := range map[string]string{
		"":                         "",
		"a\r\n\tb\x1b\rc\n":        "a\n    b\ufffd\nc",
		"1\n2\n3\n4":               "1\n2\n3\n4",
		"1\n2\n3\n4\n5":            "1\n2\n…\n5",
		strings.Repeat("x", 1_000): strings.Repeat("x", 160) + "…",
	} {
		if got := excerpt(reason); got != want {
			t.Errorf("%.20q: got %q, want %q", reason, got, want)
		}
	}
}

func TestWorkerThatBacksOff(t *testing.T) {
	row := new(view).newPartyRow(coordv1.Kind_KIND_CHAN, &coordv1.Party{Side: coordv1.Side_SIDE_RECEIVE, Priority: math.MinInt32})
	if want := "to receive, backing off"; row.Details != want {
		t.Errorf("got %q, want %q", row.Details, want)
	}
}
