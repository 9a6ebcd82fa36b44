package run

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"coordd.dev/client"
	"coordd.dev/internal/core"
)

var allowUnexported = cmp.AllowUnexported(ancestor{}, share{})

func TestLineageRoundTrip(t *testing.T) {
	holds := rapid.Custom(func(t *rapid.T) ancestor {
		c := ancestor{name: rapid.StringN(1, 40, 256).Draw(t, "name")}
		switch c.kind = rapid.SampledFrom([]client.Kind{client.KindLock, client.KindSemaphore, client.KindElection}).Draw(t, "kind"); c.kind {
		case client.KindLock:
			c.shared = rapid.Bool().Draw(t, "shared")
		case client.KindSemaphore:
			c.count = rapid.Int64Min(1).Draw(t, "count")
		}
		return c
	})
	rapid.Check(t, func(t *rapid.T) {
		var want lineage
		for range rapid.IntRange(0, core.MaxLineage).Draw(t, "n") {
			want = want.with(holds.Draw(t, "hold"))
		}
		got, err := parseLineage(want.String())
		if err != nil {
			t.Fatalf("%q: %v", want.String(), err)
		}
		if d := cmp.Diff(want, got, allowUnexported); d != "" {
			t.Fatal(d)
		}
	})
}

func TestLineageRefusesGarbage(t *testing.T) {
	for _, s := range []string{
		"deploy", "lock:deploy", "lock:x:", "lock:z:deploy", "election:s:primary", "mutex:x:deploy",
		"semaphore:0:pool", "semaphore:-1:pool", "semaphore:many:pool", "lock:x:%zz",
		strings.Repeat("lock:x:a ", core.MaxLineage+1),
	} {
		if l, err := parseLineage(s); err == nil {
			t.Errorf("parseLineage(%.20q) = %v", s, l)
		}
	}
}

func TestLineageConflict(t *testing.T) {
	held := lineage{
		{kind: client.KindLock, name: "mine"},
		{kind: client.KindLock, name: "read", share: share{shared: true}},
		{kind: client.KindSemaphore, name: "pool", share: share{count: 2}},
		{kind: client.KindSemaphore, name: "pool", share: share{count: 1}},
	}
	for _, c := range []struct {
		want     ancestor
		conflict bool
	}{
		{ancestor{kind: client.KindLock, name: "other"}, false},
		{ancestor{kind: client.KindLock, name: "mine"}, true},
		{ancestor{kind: client.KindLock, name: "mine", share: share{shared: true}}, true},
		{ancestor{kind: client.KindLock, name: "read"}, true},
		{ancestor{kind: client.KindLock, name: "read", share: share{shared: true}}, false},
		{ancestor{kind: client.KindLock, name: "pool"}, false},
		{ancestor{kind: client.KindSemaphore, name: "mine", share: share{count: 1, limit: 1}}, false},
		{ancestor{kind: client.KindSemaphore, name: "pool", share: share{count: 1, limit: 4}}, false},
		{ancestor{kind: client.KindSemaphore, name: "pool", share: share{count: 2, limit: 4}}, true},
		{ancestor{kind: client.KindSemaphore, name: "pool", share: share{count: 1, limit: 3}}, true},
		{ancestor{kind: client.KindSemaphore, name: "pool", share: share{count: 1, limit: 2}}, true},
	} {
		if reason := held.conflict(c.want); (reason != "") != c.conflict {
			t.Errorf("%+v: conflict %q, want one: %v", c.want, reason, c.conflict)
		}
	}
}

// with copies: two inner runs must not write into the same array.
func TestLineageWithCopies(t *testing.T) {
	l := make(lineage, 1, 4)
	a, b := l.with(ancestor{kind: client.KindLock, name: "a"}), l.with(ancestor{kind: client.KindLock, name: "b"})
	if a[1].name != "a" || b[1].name != "b" {
		t.Errorf("a ends with %q, b with %q", a[1].name, b[1].name)
	}
}
