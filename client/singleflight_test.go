package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/singleflight"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// A doer calls Do of a named group: of singleflight, or ours.
type doer func(group, key string, f func() (any, error)) (any, error)

// doAll makes a call every 10 ms. Each is written as a letter for the group and one for the key. The function takes a second,
// and end gives its result from the number of the run. doAll returns what each call got, and after how many seconds.
func doAll(do doer, end func(run int64) (any, error), calls ...string) string {
	var runs atomic.Int64
	var wg sync.WaitGroup
	began, got := time.Now(), slices.Repeat([]string{"exit"}, len(calls))
	for i, call := range calls {
		wg.Go(func() {
			if panicOf(func() {
				v, err := do(call[:1], call[1:], func() (any, error) {
					run := runs.Add(1)
					time.Sleep(time.Second)
					return end(run)
				})
				got[i] = fmt.Sprintf("%v/%v/%v", v, err, time.Since(began).Round(time.Second))
			}) != nil {
				got[i] = "panic"
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	wg.Wait()
	return fmt.Sprint(got)
}

// Each row is a statement in the documentation of singleflight.Group, or a behaviour that its users know. The
// documentation of Flight.Do describes the differences.
func TestFlightAgainstSingleflight(t *testing.T) {
	value := func(run int64) (any, error) { return run, nil }
	failure := func(run int64) (any, error) { return nil, fmt.Errorf("e%d", run) }
	calls := func(end func(int64) (any, error), calls ...string) func(doer) string {
		return func(do doer) string { return doAll(do, end, calls...) }
	}
	for _, row := range []struct {
		statement    string
		try          func(doer) string
		theirs, ours string // ours is empty if it is the same
	}{
		{"each group has keys of its own", calls(value, "ak", "bk"), "[1/<nil>/1s 2/<nil>/1s]", ""},
		{"Do returns the value of the function", calls(value, "ak"), "[1/<nil>/1s]", ""},
		{"Do returns the error of the function", calls(failure, "ak"), "[<nil>/e1/1s]", ""},
		{"other keys run at the same time", calls(value, "ak", "al"), "[1/<nil>/1s 2/<nil>/1s]", ""},
		{"a key has one run, and duplicates wait for its value", calls(value, "ak", "ak", "ak"), "[1/<nil>/1s 1/<nil>/1s 1/<nil>/1s]", ""},
		{"duplicates get its error", calls(failure, "ak", "ak", "ak"), "[<nil>/e1/1s <nil>/e1/1s <nil>/e1/1s]", ""},
		{"no result is kept", func(do doer) string {
			return doAll(do, value, "ak") + doAll(do, failure, "ak") + doAll(do, value, "ak")
		}, "[1/<nil>/1s][<nil>/e1/1s][1/<nil>/1s]", ""},
		{"a value beside an error", calls(func(int64) (any, error) { return 1, errors.New("e") }, "ak"), "[1/e/1s]", "[<nil>/e/1s]"},
		{"callers share the memory of a value", func(do doer) string {
			original := map[string]any{"a": 1}
			v, _ := do("a", "k", func() (any, error) { return original, nil })
			clear(original)
			return fmt.Sprint(v)
		}, "map[]", "map[a:1]"},
		{"a panic", calls(func(int64) (any, error) { panic("p") }, "ak", "ak"), "[panic panic]", "[panic <nil>/panic: p/1s]"},
		{
			"runtime.Goexit", calls(func(int64) (any, error) { runtime.Goexit(); return 1, nil }, "ak"),
			"[exit]", "[<nil>/the function called runtime.Goexit/1s]",
		},
	} {
		t.Run(row.statement, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				groups := map[string]*singleflight.Group{"a": {}, "b": {}}
				wantEqual(t, "singleflight", row.try(func(group, key string, f func() (any, error)) (any, error) {
					v, err, _ := groups[group].Do(key, f)
					return v, err
				}), row.theirs)
				for processes := 1; processes <= 2; processes++ {
					wantEqual(t, fmt.Sprint("Flight in ", processes), row.try(inTurns(t, cluster, processes)), cmp.Or(row.ours, row.theirs))
				}
			})
		})
	}
}

// inTurns returns a doer whose calls come from several clients in turn.
func inTurns(t *testing.T, cluster *coordtest.Cluster, clients int) doer {
	flights := map[string][]*client.Flight[any]{}
	for range clients {
		c := cluster.Dial()
		for _, group := range []string{"a", "b"} {
			flights[group] = append(flights[group], client.NewFlight[any](c, group))
		}
	}
	var turn atomic.Int64
	return func(group, key string, f func() (any, error)) (any, error) {
		return flights[group][int(turn.Add(1))%clients].Do(t.Context(), key, func(context.Context, client.Token) (any, error) { return f() })
	}
}

// The other statements are about what Flight leaves out: the result shared, DoChan and Forget. The test fails if
// singleflight gets more.
func TestWhatFlightLeavesOutOfSingleflight(t *testing.T) {
	var missing []string
	for theirs := range reflect.TypeFor[*singleflight.Group]().Methods() {
		if ours, ok := reflect.TypeFor[*client.Flight[any]]().MethodByName(theirs.Name); !ok {
			missing = append(missing, theirs.Name)
		} else if ours.Type.NumOut() != theirs.Type.NumOut() {
			missing = append(missing, "a result of "+theirs.Name)
		}
	}
	wantEqual(t, "left out", missing, []string{"a result of Do", "DoChan", "Forget"})

	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		runner := startDo(t.Context(), newFlight(c), returning("v", time.Minute))
		wantErr(t, (<-startDo(within(t, time.Second), newFlight(c), nil)).err, context.DeadlineExceeded) // in place of DoChan
		wantErr(t, c.Delete(t.Context(), client.KindOnce, "f/k"), client.ErrBusy)                        // Forget would allow a second run
		wantEqual(t, "result", <-runner, flightOutcome{value: "v"})
	})
}
