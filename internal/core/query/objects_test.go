package query_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
)

// Package machine also checks the searches against its random histories, in TestViewAgainstModel.

// The total of a first page comes from a count of the locks. It includes each lock once, whether it has
// several readers, or waiters and no holder.
func TestTotalOfLocks(t *testing.T) {
	r := newHarness(t)
	r.play("A a:r, B a:r, A b, B b, A c, B c&free, C free, A d, A s:1")
	for limit := range int64(6) {
		if got := query.SearchObjects(r.machine.View(0), &query.ObjectSearch{Page: machine.Page{Limit: 1 + limit}}); got.Total != 6 || got.Contended != 3 {
			t.Errorf("a page of %d has a total of %d with %d contended, want 6 with 3", 1+limit, got.Total, got.Contended)
		}
	}
}

// Queue workers can wait for days, and must not push a deadlock off the first page.
func TestIdleReceiversRankBelowOtherWaiters(t *testing.T) {
	r := newHarness(t)
	r.play("W jobs:recv, A free, A x, B y, A y, B x")
	for i, want := range []string{"y", "x", "jobs", "free"} {
		found := query.SearchObjects(r.machine.View(0), &query.ObjectSearch{Page: machine.Page{Offset: int64(i), Limit: 1}})
		if got := found.Objects[0].On.Name; got != want {
			t.Errorf("object %d is %s, want %s", i, got, want)
		}
	}
}

func TestSubstring(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	draw := func(most int) string {
		letters := []string{"a", "A", "z", "Z", "@", "`", "[", "{", "é", "É"}
		var b strings.Builder
		for range r.IntN(most + 1) {
			b.WriteString(letters[r.IntN(len(letters))])
		}
		return b.String()
	}
	lower := strings.NewReplacer("A", "a", "Z", "z").Replace
	for range 20_000 {
		text, part := draw(30), draw(3)
		if got, want := query.NewSubstring(part).In(text), strings.Contains(lower(text), lower(part)); got != want {
			t.Fatalf("%q is in %q: %t, want %t", part, text, got, want)
		}
	}
}
