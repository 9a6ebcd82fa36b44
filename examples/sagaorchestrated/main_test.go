package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
	"coordd.dev/internal/testenv/otlp"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

// part returns an Env for a process that is not killed.
func part(name string) demo.Env {
	return demo.Env{Name: name, Run: "test", Say: func(string, ...any) {}}
}

// open starts two processes for each service and two orchestrators.
func open(ctx context.Context, t *testing.T, cluster *coordtest.Cluster, reaper *demotest.Reaper) (wait func()) {
	var ended sync.WaitGroup
	run := func(name string, of func(*client.Client, demo.Env) func(context.Context) error) {
		c := cluster.Dial(client.WithTTL(lease))
		play := of(c, demo.Env{Name: name, Run: "test", Say: reaper.Say(c)})
		ended.Go(func() {
			if err := play(ctx); err != nil && !errors.Is(err, ctx.Err()) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	for range 2 {
		run("orchestrator", func(c *client.Client, p demo.Env) func(context.Context) error { return newOrchestrator(c, p).run })
		for name := range services() {
			run(name, func(c *client.Client, p demo.Env) func(context.Context) error { return newService(c, p, name).run })
		}
	}
	return ended.Wait
}

// Whichever process is killed, at any step, each order ends correctly. No step is missing or done
// twice, and steps are undone in reverse order.
func TestProcessDiesAtEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		reaper := demotest.NewReaper(cluster)
		ctx, stop := context.WithCancel(t.Context())
		wait := open(ctx, t, cluster, reaper)
		customer := cluster.Dial()
		want := map[string][]string{}
		for _, c := range []struct {
			count int
			state state
			steps []string // their verbs, in order
		}{
			{2, done, []string{"accept 2", "charge 2", "take 2"}},
			{9, undone, []string{"accept 9", "charge 9", "take 0", "refund -9", "cancel -9"}},
			{99, undone, []string{"accept 99", "charge 0", "cancel -99"}},
		} {
			for fatal, killed := 1, true; killed; fatal++ {
				reaper.Next(fatal)
				id := fmt.Sprintf("%d killed at %d", c.count, fatal)
				end, err := place(ctx, customer, part(id), order{c.count, "lamps"})
				if err != nil || end.State != c.state {
					t.Fatalf("order of %s: %v, %v", id, end, err)
				}
				want[id], killed = c.steps, reaper.Next(0)
				if fatal > 100 {
					t.Fatal("the example does not end")
				}
			}
		}
		if n := len(want); n < 25 {
			t.Errorf("the example printed only %d lines", n)
		}
		stop()
		wait()
		check(t, customer, want)
	})
}

// check compares the work of the services, in its order, with what each order needs.
func check(t *testing.T, c *client.Client, want map[string][]string) {
	var did []client.Entry[string, effect]
	for name := range services() {
		for e, err := range newService(c, part(name), name).done.All(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			did = append(did, e)
		}
	}
	slices.SortFunc(did, func(a, b client.Entry[string, effect]) int { return cmp.Compare(a.Revision, b.Revision) })
	got := map[string][]string{}
	for _, e := range did {
		id, verb, _ := strings.Cut(e.Key, ": ")
		got[id] = append(got[id], fmt.Sprint(verb, " ", e.Value.Count))
	}
	for id := range want {
		if !slices.Equal(got[id], want[id]) {
			t.Errorf("order of %s: the steps were %q, want %q", id, got[id], want[id])
		}
	}
	t.Logf("%d orders", len(want))
}

// The output is what the documentation describes, and each order is one trace with the customer,
// the services and the orchestrator.
func TestExample(t *testing.T) {
	collector := otlp.New(t)
	for _, pair := range collector.Environ() {
		key, value, _ := strings.Cut(pair, "=")
		t.Setenv(key, value)
	}
	got := demotest.Run(t)
	for _, line := range []string{
		"ann: the order is done", "bob: the order is undone: no 9 lamps are left", "payment: bob: refund: done",
		"order of eve: asks payment to charge", "orchestrator-b: leads", "eve: the order is done",
	} {
		if !strings.Contains(got, line) {
			t.Errorf("the output does not contain %q:\n%s", line, got)
		}
	}
	collector.Await(func(spans []otlp.Span) error {
		return errors.Join(
			inTrace(spans, "ann", "", "accept charge take"), // its orchestrator may be killed before it has exported its spans
			inTrace(spans, "bob", "", "accept charge take refund cancel"),
			inTrace(spans, "eve", "", "accept charge"), // the second charge, by orchestrator-b, may come too late for the export
			inTrace(spans, "eve", "orchestrator-b", "take"),
		)
	})
}

// inTrace returns an error for each span that is missing in the trace of an order: those of the
// orchestrator, its channels, and the commands of the services. With orchestrator "" it checks the
// commands only.
func inTrace(spans []otlp.Span, customer, orchestrator, verbs string) error {
	i := slices.IndexFunc(spans, func(s otlp.Span) bool { return s.Name == "order" && s.Resource["service.name"] == customer })
	if i < 0 {
		return fmt.Errorf("order of %s: no span", customer)
	}
	root := spans[i]
	var errs []error
	find := func(service, name, parent string) string {
		for _, s := range otlp.Named(spans, name) {
			if s.TraceID == root.TraceID && (s.Parent == parent || parent == "") && s.Resource["service.name"] == service && s.Error == "" {
				return s.ID
			}
		}
		errs = append(errs, fmt.Errorf("order of %s: no span %s of %s", customer, name, service))
		return ""
	}
	saga := ""
	if orchestrator != "" {
		saga = find(orchestrator, "saga", root.ID)
		find(orchestrator, "coord.send", saga)
		find(orchestrator, "coord.receive", saga)
	}
	for _, is := range steps() {
		for _, verb := range []string{is.do, is.undo} {
			if strings.Contains(verbs, verb) {
				find(is.service, "coord.send", find(is.service, verb, saga))
			}
		}
	}
	return errors.Join(errs...)
}
