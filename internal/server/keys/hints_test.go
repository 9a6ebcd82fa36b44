package keys

import (
	"strconv"
	"testing"

	"coordd.dev/internal/core/keyop"
)

func TestHintsOverrideTheReplicaUntilItHasCaughtUp(t *testing.T) {
	var h hints
	want := func(want bool, op *keyop.Op, applied uint64, replicaAllows bool) {
		t.Helper()
		if got := h.guess(op, applied, func() bool { return replicaAllows }); got != want {
			t.Errorf("the guess for %+v at index %d is %t", op, applied, got)
		}
	}
	take := &keyop.Op{Verb: keyop.Take, Names: []string{"k"}, Value: "mine"}
	free := func(value string) *keyop.Op {
		return &keyop.Op{Verb: keyop.Free, Names: take.Names, Match: keyop.MatchValue, Compare: value}
	}
	want(false, take, 1, false)
	want(true, take, 1, true)
	want(false, take, 1, true) // the first take is under way
	h.noteChange(take, 3, 1)
	want(false, take, 2, true)
	want(false, free("other"), 2, true)
	want(true, free("mine"), 2, false)
	h.noteChange(free("mine"), 4, 2)
	want(false, free("mine"), 3, true)
	want(false, take, 4, false)
}

func TestHintsAreLimited(t *testing.T) {
	var h hints
	guess := func(lock int, applied uint64) bool {
		return h.guess(&keyop.Op{Verb: keyop.Take, Names: []string{strconv.Itoa(lock)}}, applied, func() bool { return true })
	}
	for lock := range maxHints + 1 {
		if got := guess(lock, 1); got != (lock < maxHints) {
			t.Fatalf("the guess for lock %d is %t", lock, got)
		}
	}
	if !guess(maxHints, 2) || len(h.byName) != 1 {
		t.Errorf("there are %d hints after the next entry, want 1", len(h.byName))
	}
}
