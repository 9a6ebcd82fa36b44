package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/contrib/exporters/autoexport"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/otlp"
	"coordd.dev/test/daemons"
)

// Two processes want one lock. Each has a trace from its call to the application of the log entry
// on every node, and the one that had to wait links to the hold of the other.
func TestTraceOfContendedLock(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	collector := otlp.New(t)
	c := daemons.NewForTest(t, coorddBinary(t), 3)
	c.Setenv(collector.Environ()...)
	testenv.Must(t, c.Start(ctx))
	start := func(service string) *testenv.Process {
		return startRole(ctx, t, c, "hold traced", append(collector.Environ(), "OTEL_SERVICE_NAME="+service)...)
	}
	first := start("first")
	first.Expect("holds the lock")
	second := start("second")
	waitForWaiters(ctx, t, c, 1)
	first.Send("")
	testenv.Must(t, first.Cmd.Wait())
	second.Expect("holds the lock")
	second.Send("")
	testenv.Must(t, second.Cmd.Wait())

	var a, b lockTrace
	collector.Await(func(spans []otlp.Span) (err error) {
		if a, err = findLockTrace(spans, "first"); err == nil {
			b, err = findLockTrace(spans, "second")
		}
		return err
	})
	if a.work.TraceID == b.work.TraceID {
		t.Error("two processes have one trace")
	}
	if len(a.acquire.Links) != 0 {
		t.Errorf("the process that did not wait links to %v", a.acquire.Links)
	}
	if want := []otlp.Link{{TraceID: a.hold.TraceID, ID: a.hold.ID}}; !slices.Equal(b.acquire.Links, want) {
		t.Errorf("the process that waited links to %v, want %v", b.acquire.Links, want)
	}
	a.check(t)
	b.check(t)
}

// holdTraced is a process of TestTraceOfContendedLock. It locks in a span of its own.
func holdTraced(ctx context.Context) error {
	exporter, err := autoexport.NewSpanExporter(ctx)
	if err != nil {
		return err
	}
	tp := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(resource.Environment()))
	otel.SetTracerProvider(tp)
	c, err := client.Dial(ctx, "", client.WithTTL(time.Hour), client.WithName("traced"))
	if err != nil {
		return err
	}
	work, span := tp.Tracer("e2e").Start(ctx, "work")
	h, err := c.Mutex("traced").LockContext(work)
	if err != nil {
		return err
	}
	fmt.Println("holds the lock")
	err = errors.Join(waitForTest(), h.Unlock(ctx))
	span.End()
	return errors.Join(err, c.Close(), tp.Shutdown(ctx))
}

// A lockTrace has the spans of one acquisition.
type lockTrace struct {
	service                              string
	work, hold, acquire, propose, commit otlp.Span
	applies                              []otlp.Span // one for each node
}

// findLockTrace finds the spans of the acquisition by a process. The error names those that are
// missing.
func findLockTrace(spans []otlp.Span, service string) (l lockTrace, err error) {
	find := func(name, parent string) otlp.Span {
		for _, s := range otlp.Named(spans, name) {
			if s.Parent == parent && (l.work.TraceID == "" && s.Resource["service.name"] == service || l.work.TraceID == s.TraceID) {
				return s
			}
		}
		err = errors.Join(err, fmt.Errorf("%s: there is no span %s with parent %q", service, name, parent))
		return otlp.Span{}
	}
	l.service = service
	l.work = find("work", "")
	l.hold = find("coord.hold", l.work.ID)
	l.acquire = find("coord.acquire", l.hold.ID)
	l.propose = find("coord.propose", l.hold.ID)
	l.commit = find("coord.commit", l.propose.ID)
	for _, s := range otlp.Named(spans, "coord.apply") {
		if s.TraceID == l.work.TraceID && s.Parent == l.hold.ID {
			l.applies = append(l.applies, s)
		}
	}
	if len(l.applies) < 3 {
		err = errors.Join(err, fmt.Errorf("%s: there are %d spans coord.apply, want 3", service, len(l.applies)))
	}
	return l, err
}

func (l lockTrace) check(t *testing.T) {
	t.Helper()
	if a := l.hold.Attributes; a["coord.kind"] != "lock" || a["coord.name"] != "traced" || a["coord.mode"] != "exclusive" || a["coord.token"] == "" {
		t.Errorf("%s: the hold has the attributes %v", l.service, a)
	}
	if l.acquire.Resource["service.name"] != l.service || l.propose.Resource["service.name"] != "coordd" || l.commit.Resource["service.name"] != "coordd" {
		t.Errorf("%s: acquire, propose and commit come from %q, %q, %q", l.service, l.acquire.Resource, l.propose.Resource, l.commit.Resource)
	}
	leader, nodes := l.propose.Resource["service.instance.id"], map[string]bool{}
	for _, s := range l.applies {
		nodes[s.Resource["service.instance.id"]] = true
		if s.Attributes["coord.raft.index"] != l.commit.Attributes["coord.raft.index"] {
			t.Errorf("%s: committed at %v, applied at %v", l.service, l.commit.Attributes, s.Attributes)
		}
	}
	if len(l.applies) != 3 || len(nodes) != 3 || !nodes[leader] {
		t.Errorf("%s: proposed by %s, applied %d times by %v", l.service, leader, len(l.applies), nodes)
	}
	for _, s := range []otlp.Span{l.hold, l.acquire, l.propose, l.commit} {
		if s.Error != "" || s.End.Before(s.Start) {
			t.Errorf("%s: span %s lasts from %v to %v, with error %q", l.service, s.Name, s.Start, s.End, s.Error)
		}
	}
	if l.acquire.Start.Before(l.hold.Start) || l.hold.End.Before(l.acquire.End) || l.propose.End.Before(l.commit.End) ||
		strings.TrimLeft(l.acquire.ID, "0") == "" {
		t.Errorf("%s: a span is not inside its parent: %v", l.service, l)
	}
}
