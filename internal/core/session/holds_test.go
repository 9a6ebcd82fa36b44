package session_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// A table whose holds stay in their slots behaves like one that is flushed after each step. The tests that call
// Check after each step see only the second kind.
func TestRecentHolds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lazy, flushed := session.NewTable(), session.NewTable()
		both := []*session.Table{&lazy, &flushed}
		sessions := []core.SessionID{1, 2, 1 + session.CacheSize}
		for _, s := range sessions {
			for _, table := range both {
				table.SkipTo(s - 1)
				table.Open(session.Lease{TTL: 1}, 1, 0)
			}
		}
		for token := range core.Token(60) {
			id := core.ID{Session: rapid.SampledFrom(sessions).Draw(t, "session"), Seq: core.Seq(rapid.Uint64Range(1, 4).Draw(t, "seq"))}
			update := rapid.Bool().Draw(t, "update")
			for _, table := range both {
				switch h, held := table.Hold(id); {
				case !held:
					table.AddHold(id, session.Hold{Token: token})
				case update:
					table.UpdateHold(id, session.Hold{Token: token})
				default:
					if removed, ok := table.RemoveHold(id); !ok || removed.Token != h.Token {
						t.Fatalf("RemoveHold(%v) = %v, %v; want %v", id, removed, ok, h)
					}
				}
			}
			flushed.Sum()
			for _, s := range sessions {
				if got, want := tokensOf(&lazy, s), tokensOf(&flushed, s); !slices.Equal(got, want) {
					t.Fatalf("session %v holds %v, want %v", s, got, want)
				}
			}
		}
		_, got := lazy.Len()
		if _, want := flushed.Len(); got != want {
			t.Fatalf("%d holds, want %d", got, want)
		}
		if rapid.Bool().Draw(t, "copy") {
			lazy = lazy.Copy()
		}
		if lazy.Sum() != flushed.Sum() {
			t.Fatal("the hashes differ")
		}
	})
}

func tokensOf(t *session.Table, s core.SessionID) (tokens []core.Token) {
	for _, h := range t.HoldsOf(s) {
		tokens = append(tokens, h.Token)
	}
	return tokens
}
