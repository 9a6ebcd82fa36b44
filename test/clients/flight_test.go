package clients_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// A flightOutcome is what a function returns, or what a caller gets.
type flightOutcome struct {
	Value  job
	Error  string
	Remote bool // the error is a FlightError
}

// flightCallers are the callers in one language. Each run needs its own awaitRun and finish, so a second run fails the test.
type flightCallers struct {
	language string
	calls    int // in the cluster
	sharing  int // callers of each call
	start    func(key string)
	awaitRun func()
	finish   func(flightOutcome)
	outcomes func() []flightOutcome
}

func callersInProgram(d *driver, calls, sharing int) flightCallers {
	return flightCallers{
		language: d.name, calls: calls, sharing: sharing,
		start: func(key string) { testenv.Must(d.t, d.send(commandWith("flight", key, calls*sharing))) },
		awaitRun: func() {
			_, err := d.await(nil, "running")
			testenv.Must(d.t, err)
		},
		finish: func(o flightOutcome) { testenv.Must(d.t, d.send(object{"value": o.Value, "error": o.Error})) },
		outcomes: func() []flightOutcome {
			r, err := d.await(nil, "ok")
			testenv.Must(d.t, err)
			outcomes, err := valueOf[[]flightOutcome](r)
			testenv.Must(d.t, err)
			return outcomes
		},
	}
}

// callersInGo gives each goroutine its own handle, so that the test can see it wait.
func callersInGo(ctx context.Context, t *testing.T, c *client.Client, calls int) flightCallers {
	var runs, ends inbox[flightOutcome]
	first := func(flightOutcome) bool { return true }
	run := func(context.Context, client.Token) (job, error) {
		runs.add(flightOutcome{})
		o, err := ends.take(ctx, first)
		if o.Error != "" {
			err = errors.New(o.Error)
		}
		return o.Value, err
	}
	call := func(key string) flightOutcome {
		value, err := client.NewFlight[job](c, "together").Do(ctx, key, run)
		if remote, ok := errors.AsType[*client.FlightError](err); ok {
			return flightOutcome{Error: remote.Text, Remote: true}
		}
		if err != nil {
			return flightOutcome{Error: err.Error()}
		}
		return flightOutcome{Value: value}
	}
	var callers sync.WaitGroup
	t.Cleanup(callers.Wait)
	outcomes := make([]flightOutcome, calls)
	return flightCallers{
		language: "go", calls: calls, sharing: 1,
		start: func(key string) {
			for i := range outcomes {
				callers.Go(func() { outcomes[i] = call(key) })
			}
		},
		awaitRun: func() {
			_, err := runs.take(ctx, first)
			testenv.Must(t, err)
		},
		finish: ends.add,
		outcomes: func() []flightOutcome {
			callers.Wait()
			return outcomes
		},
	}
}

// 80 callers in three languages get the value or the error of one run, whichever language has it. All rounds use one
// key, so none may leave its result behind (rule K20).
func TestOneFlight(t *testing.T) {
	const key, callers = "Zürich/?&", 80
	ctx, c, programs := startTogether(t)
	all := []flightCallers{callersInGo(ctx, t, c, 30), callersInProgram(programs[0], 20, 1), callersInProgram(programs[1], 1, 30)}
	for _, runner := range all {
		for _, end := range []flightOutcome{{Value: job{runner.language, 1, jobText}}, {Error: runner.language + jobText}} {
			runner.start(key)
			runner.awaitRun()
			waiting := runner.calls - 1
			for _, other := range all {
				if other.language != runner.language {
					other.start(key)
					waiting += other.calls
				}
			}
			testenv.Eventually(t, func() error {
				d, err := c.Describe(ctx, client.KindOnce, "together/"+key)
				if err == nil && int(d.Waiting) != waiting {
					return fmt.Errorf("%d calls wait, want %d", d.Waiting, waiting)
				}
				return err
			})
			runner.finish(end)

			got, want := map[flightOutcome]int{}, map[flightOutcome]int{end: callers}
			if end.Error != "" {
				remote := flightOutcome{Error: end.Error, Remote: true}
				if runner.language == "python" {
					remote.Error = "RuntimeError: " + end.Error // Python names the type of an exception
				}
				want = map[flightOutcome]int{end: runner.sharing, remote: callers - runner.sharing}
			}
			for _, each := range all {
				for _, o := range each.outcomes() {
					got[o]++
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("after a run in %s, the callers have %#v, want %#v", runner.language, got, want)
			}
		}
	}
}
