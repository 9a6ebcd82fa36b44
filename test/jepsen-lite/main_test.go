package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/jepsen-lite/history"
)

func TestParseFlags(t *testing.T) {
	for args, want := range map[string]string{
		"": "",
		"-nodes 5 -faults disk:* -workloads map,once": "",
		"-nodes 4":                             "-nodes 4: must be 3 or 5",
		"-clients 0 -duration 0s":              "-clients 0: must be 1 to 16\n-duration and -pace must be positive",
		"-workloads map,mapp":                  "-workloads mapp: no such workload; see -list",
		"-faults disc:*":                       "-faults disc:*: no fault matches; see -list",
		"-faults [":                            "syntax error in pattern",
		"-engine mysql":                        "must be one of raft, etcd, etcd-external",
		"-faults etcd:*":                       "-faults etcd:*: no fault matches; see -list",
		"-engine etcd-external -faults etcd:*": "",
		"20m":                                  "there are only flags; see -help",
	} {
		_, err := parseFlags(strings.Fields(args), io.Discard)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("flags %q: got error %v, want %q", args, err, want)
		}
	}
	s, err := parseFlags([]string{"-seed", "7", "-nodes", "5", "-faults", "disk: *"}, io.Discard)
	if got, want := s.command(), "go run ./test/jepsen-lite -seed 7 -duration 1m40s -nodes 5 -faults 'disk: *'"; err != nil || got != want {
		t.Errorf("the command to repeat the run is %q (%v), want %q", got, err, want)
	}
}

// Each kind of fault comes equally often, except those that come once. Two faults at the same time are of
// different families, and neither of them must be alone.
func TestSchedule(t *testing.T) {
	all := allFaults(engines()[0])
	s := &schedule{faults: slices.Clone(all), rand: rand.New(rand.NewPCG(1, 1))}
	once := 0
	for _, f := range all {
		if f.once {
			once++
		}
	}
	const rounds = 3
	times := map[string]int{}
	for made := 0; made < rounds*len(all)-(rounds-1)*once; made++ {
		f := s.next()
		times[f.kind]++
		if other, ok := s.nextBeside(f); ok {
			made++
			times[other.kind]++
			if f.alone || other.alone || family(f) == family(other) {
				t.Errorf("%q and %q come together", f.kind, other.kind)
			}
		}
	}
	for _, f := range all {
		want := rounds
		if f.once {
			want = 1
		}
		if got := times[f.kind]; got != want {
			t.Errorf("%q came %d times, want %d", f.kind, got, want)
		}
	}
}

// If there is no file to damage yet, the report says that the fault could not be made, but the run does not
// fail.
func TestNoFileToDamage(t *testing.T) {
	for _, test := range []struct {
		err      error
		failures int
	}{{fmt.Errorf("damage state.bin: %w", disk.ErrNoFile), 0}, {errors.New("the disk is gone"), 1}} {
		h := &harness{rand: rand.New(rand.NewPCG(1, 1)), out: io.Discard}
		h.makeTogether(t.Context(), []fault{{kind: "disk: a bit of a snapshot flips", inject: func(context.Context, *harness, *rand.Rand) (string, endFunc, error) {
			return "n1", nothingToEnd, test.err
		}}})
		if len(h.failures) != test.failures || len(h.faults) != 1 || h.faults[0].Error == "" {
			t.Errorf("fault that returns %q: failures %q, faults %+v", test.err, h.failures, h.faults)
		}
	}
}

func TestRandomDuration(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		if d := randomDuration(r, seconds(0.5, 3)); d < 500*time.Millisecond || d > 3*time.Second {
			t.Errorf("got %v, want 500ms to 3s", d)
		}
	}
	if d := randomDuration(r, seconds(0, 0)); d != 0 {
		t.Errorf("got %v, want 0", d)
	}
}

func TestDiscardClaims(t *testing.T) {
	for _, o := range []*history.Op{
		{Verb: "unlock", Outcome: history.OK, LastValid: 7}, {Verb: "unlock", Outcome: history.Unknown}, {Verb: "write", Outcome: history.OK},
	} {
		was := *o
		discardClaims(o)
		if o.LastValid != 0 || o.Verb == "unlock" && o.Outcome != history.Unknown || o.Verb == "write" && o.Outcome != was.Outcome {
			t.Errorf("%+v became %+v", was, o)
		}
	}
}

// The fault patterns and kinds in engines match faults that exist.
func TestEngines(t *testing.T) {
	for _, e := range engines() {
		faults := allFaults(e)
		for _, u := range e.unsupported {
			if !slices.ContainsFunc(faults, func(f fault) bool { ok, _ := matches([]string{u.pattern}, f.kind); return ok }) {
				t.Errorf("%s: no fault matches %q", e.name, u.pattern)
			}
		}
		for _, kind := range e.first {
			if !slices.ContainsFunc(faults, func(f fault) bool { return f.kind == kind }) {
				t.Errorf("%s: there is no fault %q", e.name, kind)
			}
		}
		if has := slices.ContainsFunc(faults, func(f fault) bool { return family(f) == "etcd" }); has != e.external {
			t.Errorf("%s: has faults of an external etcd: %v, want %v", e.name, has, e.external)
		}
	}
}
