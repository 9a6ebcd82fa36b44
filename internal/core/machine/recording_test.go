package machine_test

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core/machine"
)

// This file runs a command log and hashes the output. testdata/releases/record.sh copies it into the
// source of a release, so it must not depend on other test files.

// A recordedLog is a command log, along with what a release computed for it.
type recordedLog struct {
	Name    string // the release's test that generated the log
	Entries []recordedEntry
	Runs    []recordedRun
}

type recordedEntry struct {
	Increment int64
	Commands  [][]byte
}

// A recordedRun is the output of applying a log to an empty state machine.
type recordedRun struct {
	Version uint64 // the version that the whole run is pinned to; 0 follows the log's own upgrades
	Hashes  struct {
		Results  uint64 // the results, events and changes of every entry
		States   uint64 // the state after every entry
		Snapshot uint64 // the final snapshot
	}
	Checksums []byte // one per entry, to locate a difference
}

func (e recordedEntry) decode(t testing.TB, pinned uint64) (commands []machine.Command) {
	for _, data := range e.Commands {
		c, err := machine.DecodeCommand(data)
		if err != nil {
			t.Fatal(err)
		}
		if upgrade, ok := c.(*machine.Upgrade); ok && pinned != 0 {
			upgrade.Version = pinned
		}
		commands = append(commands, c)
	}
	return commands
}

func (l *recordedLog) run(t testing.TB, pinned uint64, hasher *resultHasher) recordedRun {
	m, run := machine.New(), recordedRun{Version: pinned}
	if pinned != 0 {
		m.Apply(0, 0, []machine.Command{&machine.Upgrade{Version: pinned}})
	}
	h := &run.Hashes
	for i, e := range l.Entries {
		results, events := m.Apply(uint64(i+1), e.Increment, e.decode(t, pinned))
		h.Results = scramble(h.Results + hasher.hash(reflect.ValueOf([]any{results, events, m.Changes()})))
		h.States = scramble(h.States + m.Hash())
		run.Checksums = append(run.Checksums, byte(h.Results^h.States))
	}
	snapshot := xxhash.New()
	if _, err := m.Snapshot().WriteTo(snapshot); err != nil {
		t.Fatal(err)
	}
	h.Snapshot = snapshot.Sum64()
	return run
}

// A resultHasher hashes values whose Go types differ between releases. The hash does not depend on
// the names or order of struct fields, or on fields that are zero.
type resultHasher struct {
	ignored []string               // as Type.Field
	fields  map[reflect.Type][]int // caches the indexes of the remaining fields
}

func newResultHasher(ignored []string) *resultHasher {
	return &resultHasher{ignored, map[reflect.Type][]int{}}
}

func (h *resultHasher) hash(v reflect.Value) (sum uint64) {
	switch kind := v.Kind(); {
	case v.CanUint():
		sum = v.Uint()
	case v.CanInt():
		sum = uint64(v.Int())
	case v.CanFloat():
		sum = math.Float64bits(v.Float())
	case kind == reflect.Struct:
		for _, i := range h.fieldsOf(v.Type()) {
			sum += h.hash(v.Field(i))
		}
	case v.IsZero():
	case kind == reflect.Bool:
		sum = 1
	case kind == reflect.String:
		sum = xxhash.Sum64String(v.String())
	case kind == reflect.Slice:
		for i := range v.Len() {
			sum = scramble(sum+1) + h.hash(v.Index(i))
		}
	default: // Elem panics unless v is a pointer or an interface
		return h.hash(v.Elem())
	}
	return scramble(sum)
}

func (h *resultHasher) fieldsOf(t reflect.Type) []int {
	fields, ok := h.fields[t]
	if !ok {
		for i := range t.NumField() {
			if !slices.Contains(h.ignored, t.Name()+"."+t.Field(i).Name) {
				fields = append(fields, i)
			}
		}
		h.fields[t] = fields
	}
	return fields
}

// scramble is a nonlinear bijection that maps 0 to 0.
func scramble(x uint64) uint64 {
	for range 2 {
		x *= 0x9e3779b97f4a7c15
		x ^= x >> 32
	}
	return x
}
