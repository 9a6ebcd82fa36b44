package clients_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// These durations are in seconds. The checks compare the order of events, so a slow test cannot fail them. But a client has only
// a fraction of the TTL to act, which a stall of its own process must not use up.
const (
	overrunTTL = 30.0 // a process is ended 0.6 s before the next grant
	noticeTTL  = 20.0 // work has 1.6 s to stop; a Go client can keep a revoked hold for twice the TTL
	cleanup    = 0.4  // how long work takes to stop
)

// TestLoss checks rules K30 and K31. Its cases mostly wait, so all of them run at once, but not beside the load of other tests.
func TestLoss(t *testing.T) {
	needFull(t)
	if *otherDriver != "" {
		t.Skip("it needs a holder, not a driver")
	}
	goClient, s := goHolder(t), newStage(t)
	var cases sync.WaitGroup
	defer cases.Wait()
	run := func(name string, test func(*testing.T)) { cases.Go(func() { t.Run(name, test) }) }

	for _, h := range []holder{goClient, pythonHolder, asyncioHolder, typeScriptHolder} {
		for cause, fault := range map[string]func(*trial){"partition": (*trial).partition, "revocation": (*trial).revoke} {
			for _, c := range slices.Concat(survivals(h), overruns(h)) {
				run(h.name+"/"+cause+"/"+c.name, func(t *testing.T) { testenv.Must(t, c.run(t, s, h, fault)) })
			}
		}
		for _, ending := range []string{"stop", "shutdown", "close"} {
			run(h.name+"/"+ending, func(t *testing.T) { testEnding(t, s, h, ending) })
		}
	}

	for _, tt := range []struct {
		bug, command string
		holder       holder
		cases        func(holder) []lossCase
		want         error
	}{
		{"no_exit", python + " test/clients/testdata/planted.py no_exit holder_sync", pythonHolder, overruns, errOverlap},
		{"early_exit", python + " test/clients/testdata/planted.py early_exit holder_sync", pythonHolder, survivals, errKilled},
		{"no_notice", "node test/clients/testdata/planted.mjs no_notice holder", typeScriptHolder, survivals, errNotTold},
	} {
		run("planted/"+tt.bug, func(t *testing.T) {
			h := tt.holder
			h.command, h.ways = tt.command, h.ways[:1]
			if err := tt.cases(h)[0].run(t, s, h, (*trial).partition); !errors.Is(err, tt.want) {
				t.Errorf("the case returned %v, want %q", err, tt.want)
			}
		})
	}
}

// A lossCase is one process that loses the holds of its tasks.
type lossCase struct {
	name     string
	settings object
	tasks    []*task
	ends     bool // whether the client must end the process
}

func (c lossCase) run(t *testing.T, s stage, h holder, fault func(*trial)) error {
	r := s.begin(t, h, c.settings, c.tasks...)
	fault(r)
	if c.ends {
		return r.checkEnded(h)
	}
	return r.checkTold()
}

// overruns returns the cases whose work must be ended with its process.
func overruns(h holder) (cases []lossCase) {
	add := func(name string, k *task, settings object) {
		cases = append(cases, lossCase{"ends/" + name, merge(settings, object{"ttl": overrunTTL}), []*task{k}, true})
	}
	for _, w := range h.ways {
		if w.is(fatal) {
			add(w.name, &task{way: w}, nil)
		}
	}
	switch lock := h.ways[0]; {
	case lock.is(deaf):
		add("delegated", &task{way: way{"Mutex.Lock again", lock.kind, lock.traits}}, object{"delegation": true})
	case lock.is(fatal):
		add("continues after the notice", &task{way: lock, listen: h.listeners[0]}, nil)
	default:
		return nil
	}
	add("lock delay", &task{way: h.ways[0], fields: object{"lock_delay": 2}}, nil)
	return cases
}

// survivals returns the cases whose process must survive. In each, some work never stops, so the last grant follows the deadline.
func survivals(h holder) []lossCase {
	usual := lossCase{name: "survives", settings: object{"ttl": noticeTTL}}
	onLost := lossCase{name: "survives with WithOnLost", settings: object{"ttl": noticeTTL, "on_lost": true}}
	for _, w := range h.ways {
		if w.is(deaf) {
			onLost.tasks = append(onLost.tasks, &task{way: w, listen: "on_lost"})
			continue
		}
		for _, listen := range h.listeners {
			if listen != "call" || !w.is(plain) { // only calls inside a block fail
				usual.tasks = append(usual.tasks, &task{way: w, listen: listen, fields: object{"cleanup": cleanup}})
			}
		}
		stubborn := &task{way: w, listen: h.listeners[0]}
		if w.is(fatal) {
			stubborn.fields = object{"interrupt": false}
		}
		usual.tasks = append(usual.tasks, stubborn)
	}
	if lock := h.ways[0]; lock.is(fatal) {
		usual.tasks = append(usual.tasks, &task{way: lock, fields: object{"lock_delay": testTimeout.Seconds()}})
	}
	if onLost.tasks == nil {
		return []lossCase{usual}
	}
	return []lossCase{usual, onLost}
}

// testEnding checks rule K31: the holder stops its loops, shuts down or closes its client, and its work continues beyond the TTL.
func testEnding(t *testing.T, s stage, h holder, ending string) {
	var tasks []*task
	for _, w := range h.ways {
		if w.is(deaf) && ending != "stop" {
			tasks = append(tasks, &task{way: w})
		} else if w.is(graceful) || ending != "stop" {
			tasks = append(tasks, &task{way: w, listen: h.listeners[0]})
		}
	}
	r := s.begin(t, h, object{"ttl": shortTTL}, tasks...)
	testenv.Must(t, r.send(object{"do": ending, "id": ending}))
	for _, k := range tasks {
		if k.listen != "" {
			testenv.Eventually(t, func() error {
				if !r.wrote(k, "told") {
					return fmt.Errorf("%s was not told", k.object)
				}
				return nil
			})
		}
	}
	testenv.Must(t, pause(r.ctx, seconds(1.25*shortTTL)))

	for _, k := range tasks {
		requeued := k.kind == client.KindChan && slices.Contains(h.requeues, ending)
		if requeued || ending == "close" && k.is(plain) {
			testenv.Must(t, r.awaitGrant(k))
		} else if k.isGranted() {
			t.Errorf("%s: %v", k.object, errOverlap)
		}
	}
	r.must(object{"do": "finish", "id": "finish"}, "ok")
	for _, k := range tasks {
		testenv.Must(t, r.awaitGrant(k))
		if ending == "shutdown" && k.isGranted() && k.attempt > 1 {
			t.Errorf("%s: the shutdown has used up an attempt", k.object)
		}
	}
	testenv.Must(t, r.ping("last"))
}
