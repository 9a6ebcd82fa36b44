package contract

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// Checker is the checker name in this package's verdicts. Their Counts report how often each scenario has passed.
const Checker = "documented results"

// Verb is the verb of the operations that this package records.
const Verb = "scenario"

// A scenario makes calls and checks their results with the functions in expect.go.
type scenario struct {
	name string
	play func(context.Context, *stage)
}

// Workloads returns the workloads. Their workers must connect with all permissions.
func Workloads() []load.Workload {
	return []load.Workload{
		newWorkload("api", "Calls over gRPC, JSON and the Redis protocol must return their documented results.", "", apiScripts()),
		newWorkload("go-api", "The methods of the Go client must return their documented results.", "", clientScenarios()),
		newWorkload(TenantWorkload, "Access rules and quotas must have their documented effects.", tenantToken, scripts("scripts/tenant")),
	}
}

func clientScenarios() []scenario {
	return []scenario{
		{"mutexes", mutexes}, {"read locks", readLocks}, {"deadlocks", deadlocks}, {"semaphores", semaphores},
		{"conds", conds}, {"elections", elections}, {"shard owners", shardOwners}, {"revocation", revocation},
		{"channels", channels}, {"deliveries", deliveries}, {"maps", syncMaps}, {"codecs", codecs},
		{"onces", onces}, {"once functions", onceFunctions}, {"wait groups", waitGroups}, {"limiters", limiters},
		{"invalid arguments", invalidArguments}, {"invalid selects", invalidSelects}, {"misuse", misuse},
		{"long notes", longNotes}, {"closed client", closedClient}, {"bulk sends", bulkSends}, {"wanted locks", wantedLocks},
	}
}

// newWorkload returns a workload that records one operation per scenario. Its outcome is Failed after a violation. If token
// is not empty, gRPC and JSON calls send it as their bearer token.
func newWorkload(name, about, token string, scenarios []scenario) load.Workload {
	return load.Workload{
		Name: name, About: about, Threads: 1,
		Run: func(ctx context.Context, w *load.Worker) {
			for i := w.Rand.IntN(len(scenarios)); ctx.Err() == nil; i++ {
				s := scenarios[i%len(scenarios)]
				o := w.History.Call(history.Op{Object: name + "/" + s.name, Verb: Verb})
				switch err := s.run(ctx, w, token, "contract/"+string(o.ID)+"/"); {
				case err == nil:
					w.History.Return(o, history.OK, nil)
				case errors.Is(err, errInconclusive):
					w.History.Return(o, history.Unknown, err)
				default:
					w.History.Return(o, history.Failed, err)
				}
				sleep(ctx, 2*time.Second+4*w.Pace) // a scenario makes dozens of calls
			}
		},
		Check: func(ops []*history.Op) []load.Verdict { return []load.Verdict{verdict(name, scenarios, ops)} },
	}
}

func verdict(workload string, scenarios []scenario, ops []*history.Op) load.Verdict {
	v := load.Verdict{Checker: Checker, Object: workload, Checked: len(ops), Counts: map[string]int{}}
	for _, s := range scenarios {
		v.Counts[workload+"/"+s.name] = 0
	}
	for _, o := range ops {
		switch o.Outcome {
		case history.OK:
			v.Counts[o.Object]++
		case history.Failed:
			v.Violations = append(v.Violations, fmt.Sprintf("%s (%s): %s", o, o.Object, o.Error))
		case history.Unknown:
		}
	}
	return v
}

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
