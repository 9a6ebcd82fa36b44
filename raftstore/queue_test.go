package raftstore

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// queueOf returns a queue of commands of the given size. The first letter of a name is the source of
// the command.
func queueOf(size int, names ...string) *fairQueue {
	f := new(fairQueue)
	for _, name := range names {
		f.push(Source(name[0]), command{data: []byte(name + strings.Repeat(".", size-len(name)))})
	}
	return f
}

func names(batch []command) string {
	var words []string
	for _, c := range batch {
		words = append(words, strings.TrimRight(string(c.data), "."))
	}
	return strings.Join(words, " ")
}

// Alice submits five commands before Bob and Carol submit theirs. The sources take turns of one
// quantum, so that nobody waits for all commands of Alice.
func TestFairTurns(t *testing.T) {
	f := queueOf(quantum/2, "a1", "a2", "a3", "a4", "a5", "b1", "c1", "c2")
	if got, want := names(f.take(nil, 3*quantum)), "a1 a2 b1 c1 c2 a3"; got != want {
		t.Errorf("the batch is %q, want %q", got, want)
	}
	f.push('b', command{data: []byte("b2")})
	if got, want := names(f.take(nil, math.MaxInt)), "a4 a5 b2"; got != want {
		t.Errorf("the batch is %q, want %q", got, want)
	}
	if f.len() != 0 || len(f.bySource) != 0 {
		t.Errorf("%d commands of %d sources are left", f.len(), len(f.bySource))
	}
}

// A command counts with its weight, in the entry and in the turn of its source.
func TestFairQueueWeights(t *testing.T) {
	f := new(fairQueue)
	for _, name := range []string{"a1", "a2", "a3", "b1"} {
		f.push(Source(name[0]), command{data: []byte(name), weight: quantum})
	}
	for i, want := range []string{"a1 b1", "a2 a3"} {
		if got := names(f.take(nil, 2*quantum)); got != want {
			t.Errorf("batch %d is %q, want %q", i, got, want)
		}
	}
}

// A command that is larger than a quantum, or than the limit, takes a turn of its own.
func TestFairLarge(t *testing.T) {
	f := queueOf(3*quantum, "a1", "a2", "b1")
	for i, want := range []string{"a1 b1", "a2", ""} {
		if got := names(f.take(nil, 6*quantum)); got != want {
			t.Errorf("batch %d is %q, want %q", i, got, want)
		}
	}
	f = queueOf(3*quantum, "a1", "b1")
	for i, want := range []string{"a1", "b1"} {
		if got := names(f.take(nil, quantum)); got != want {
			t.Errorf("batch %d, with a limit below the size of a command, is %q, want %q", i, got, want)
		}
	}
	f = queueOf(quantum, "a1")
	full := []command{{data: make([]byte, quantum)}}
	if got := f.take(full, quantum); len(got) != 1 {
		t.Errorf("take added %d commands to a full batch", len(got)-1)
	}
}

// With random commands of several sources, take keeps the order within each source, loses no command,
// and keeps to its limit.
func TestFairOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	f := new(fairQueue)
	const sources, limit = 7, 3 * quantum
	pushed, taken := make([]int, sources), make([]int, sources)
	for range 20_000 {
		if r.IntN(10) > 0 {
			s := r.IntN(sources)
			name := fmt.Sprintf("%d %d ", s, pushed[s])
			f.push(Source(s), command{data: []byte(name + strings.Repeat(".", r.IntN(quantum*3/2)))})
			pushed[s]++
			continue
		}
		batch := f.take(nil, limit)
		size := 0
		for _, c := range batch {
			var s, n int
			if _, err := fmt.Sscanf(string(c.data), "%d %d", &s, &n); err != nil || n != taken[s] {
				t.Fatalf("take returned command %d of source %d, want command %d (%v)", n, s, taken[s], err)
			}
			taken[s]++
			size += len(c.data)
		}
		if size > limit {
			t.Fatalf("a batch has %d bytes, more than the limit of %d", size, limit)
		}
	}
	f.take(nil, math.MaxInt) // all that are left
	if f.len() != 0 || len(f.bySource) != 0 {
		t.Errorf("%d commands of %d sources are left", f.len(), len(f.bySource))
	}
	if slices.Max(taken) == 0 {
		t.Error("take returned no command at all")
	}
}
