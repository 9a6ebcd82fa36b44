package clients_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The programs testdata/together.* run one command at a time, and answer ok with a value:
//
//	nest OUTER INNER   It takes OUTER, writes held, reads a line, and takes INNER. The value is the cycle of a
//	                   deadlock, with "program held wanted site" for each wait, or null.
//	once NAME VALUE    The value is that of the once, whose function returns VALUE.
//	swap KEY OLD NEW   The value says whether the map "values" had OLD, and now has NEW.
//	flight KEY N       N callers ask the flight "together" for KEY. A function writes running, and reads its value or
//	                   error as a line. The value is a list with a flightOutcome for each caller.
//	route KEYS         The value has "shard owner term" for each key, or "shard", in the 8 shards "tenants".
//	observe KEYS       The same from the next report of the program's one observer.

// startTogether starts a node, a Go client, and the programs in Python and TypeScript.
func startTogether(t *testing.T) (ctx context.Context, c *client.Client, programs []*driver) {
	needFull(t)
	if *otherDriver != "" {
		t.Skip("it uses no driver")
	}
	t.Parallel()
	cluster, ctx := daemons.StartForTest(t, 1), testContext(t)
	for _, l := range []language{
		{"python", python + " test/clients/testdata/together.py", missingPython},
		{"typescript", "node test/clients/testdata/together.mjs", missingNode},
	} {
		l.need(t)
		d := l.start(ctx, t, "COORD_ENDPOINTS="+cluster.Target())
		_, err := d.await(nil, "ready")
		testenv.Must(t, err)
		programs = append(programs, d)
	}
	c, err := client.Dial(ctx, cluster.Target(), client.WithName("go"), client.WithTTL(time.Minute))
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, c.Close()) })
	return ctx, c, programs
}

func commandWith(do string, args ...any) object { return object{"do": do, "args": args} }

func valueOf[T any](r result) (value T, err error) {
	err = json.Unmarshal([]byte(encode(r.fields["value"])), &value)
	return value, err
}

// An innerLock asks for the inner lock of the command nest, releases both, and returns the cycle of a deadlock.
type innerLock func() (cycle []string, err error)

func nestInProgram(d *driver, outer, inner string) innerLock {
	d.must(commandWith("nest", outer, inner), "held")
	return func() ([]string, error) {
		r, err := d.call(object{}, "ok")
		if err != nil {
			return nil, err
		}
		return valueOf[[]string](r)
	}
}

func nestInGo(ctx context.Context, t *testing.T, c *client.Client, outer, inner string) innerLock {
	first, err := c.Mutex(outer).LockContext(ctx)
	testenv.Must(t, err)
	return func() (cycle []string, err error) {
		second, err := c.Mutex(inner).LockContext(first.Context())
		if deadlock, ok := errors.AsType[*client.DeadlockError](err); ok {
			for _, w := range deadlock.Cycle {
				cycle = append(cycle, fmt.Sprintf("%s %s %s %s", w.Who.Name, w.Holds[0].Name, w.Wants.Name, w.Wants.At))
			}
			return cycle, first.Unlock(ctx)
		}
		if err == nil {
			err = second.Unlock(ctx)
		}
		return nil, errors.Join(err, first.Unlock(ctx))
	}
}

// Each language in turn completes a cycle of three programs. Only its call is refused, and the others go on (rule K16).
func TestDeadlockOfThreeLanguages(t *testing.T) {
	ctx, c, programs := startTogether(t)
	want := regexp.MustCompile(`^go a b .*together_test.go:\d+\npython b c .*together.py:\d+\ntypescript c a .*together.mjs:\d+$`)
	for last, language := range []string{"Go", "Python", "TypeScript"} {
		calls := []innerLock{nestInGo(ctx, t, c, "a", "b"), nestInProgram(programs[0], "b", "c"), nestInProgram(programs[1], "c", "a")}
		var others errgroup.Group
		for i, wanted := range []string{"b", "c", "a"} {
			if i == last {
				continue
			}
			others.Go(func() error {
				cycle, err := calls[i]()
				if cycle != nil {
					return fmt.Errorf("the call for %s was refused too: %q", wanted, cycle)
				}
				return err
			})
			awaitWaiter(ctx, t, c, wanted)
		}
		cycle, err := calls[last]()
		testenv.Must(t, errors.Join(err, others.Wait()))
		if slices.Sort(cycle); !want.MatchString(strings.Join(cycle, "\n")) {
			t.Errorf("%s reports the cycle %q, want %s", language, cycle, want)
		}
	}
}

// Each language reads the result of a once that another has run, and swaps a value that another has encoded (rule K17).
func TestSharedValues(t *testing.T) {
	ctx, c, programs := startTogether(t)
	for first, name := range []string{"python", "typescript", "go"} {
		for i := range 3 {
			var got job
			var err error
			if runner, own := (first+i)%3, (job{name, i, jobText}); runner < len(programs) {
				got, err = valueOf[job](programs[runner].must(commandWith("once", name, own), "ok"))
			} else {
				got, err = client.OnceValueContext(c, name, func(context.Context, client.Token) (job, error) { return own, nil })(ctx)
			}
			if want := (job{name, 0, jobText}); err != nil || got != want {
				t.Errorf("caller %d of the once gets %v, %v, want %v", i, got, err, want)
			}
		}
	}

	const key = "Zürich/?&>>>~" // its base64 has characters that a URL must escape
	values, last := client.NewMap[string, job](c, "values"), job{"go", 0, jobText}
	testenv.Must(t, values.StoreContext(ctx, key, last))
	for i, d := range slices.Concat(programs, programs) {
		next := job{d.name, i, jobText}
		for _, want := range []bool{true, false} {
			if r := d.must(commandWith("swap", key, last, next), "ok"); r.fields["value"] != want {
				t.Fatalf("%s swaps %v: got %v, want %v", d.name, last, r, want)
			}
		}
		if got, _, err := values.LoadContext(ctx, key); err != nil || got != next {
			t.Fatalf("Go loads %v, %v, want %v", got, err, next)
		}
		last = next
	}
}
