package clients_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

var (
	full        = flag.Bool("full", false, "run all tests, also those with real processes")
	otherDriver = flag.String("driver", "", "test the client of this shell `command`, which runs in the root of the repository")
	randomSeed  = flag.Uint64("seed", 1, "the seed for random calls and faults; 0 picks a random seed")
	randomCalls = flag.Int("calls", 600, "the minimum `number` of calls under random faults, for all clients together")
	plantBugs   = flag.Bool("planted", false, "check that random faults expose the bugs in testdata/planted.*")
)

const (
	root        = "../.."
	testTimeout = 3 * time.Minute // ends a test that hangs
	stepTimeout = time.Minute     // for one result or request
)

func TestMain(m *testing.M) {
	code, err := runTests(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func runTests(m *testing.M) (code int, err error) {
	compiled, err := os.MkdirTemp("", "coordd-clients-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(compiled)
	// Python compiles its modules only once, and leaves nothing in the repository.
	if err := errors.Join(os.Setenv("PYTHONPYCACHEPREFIX", compiled), os.Unsetenv("PYTHONDONTWRITEBYTECODE")); err != nil {
		return 0, err
	}
	// The tests mostly wait. The flag -parallel still overrides this.
	if err := flag.Set("test.parallel", "16"); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

func needFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("it needs -full; run make test-clients")
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// pause lets time pass. It is for tests of what a client does, or does not do, in that time.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// A tally counts events from several goroutines. The zero value is empty.
type tally[K comparable] struct {
	mu     sync.Mutex
	counts map[K]int
}

func (t *tally[K]) add(event K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[K]int{}
	}
	t.counts[event]++
}

func (t *tally[K]) all() map[K]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// An inbox keeps results or requests until the test takes them. The zero value is empty.
type inbox[T any] struct {
	mu      sync.Mutex
	items   []T
	changed chan struct{} // closed by the next add; nil if nobody waits
}

func (b *inbox[T]) add(item T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items = append(b.items, item)
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// take waits for the oldest item that matches, and removes it.
func (b *inbox[T]) take(ctx context.Context, matches func(T) bool) (item T, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for {
		b.mu.Lock()
		if i := slices.IndexFunc(b.items, matches); i >= 0 {
			item = b.items[i]
			b.items = slices.Delete(b.items, i, i+1)
			b.mu.Unlock()
			return item, nil
		}
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		changed := b.changed
		b.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return item, fmt.Errorf("it did not come: %w", context.Cause(ctx))
		}
	}
}

func (b *inbox[T]) all() []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.items)
}
