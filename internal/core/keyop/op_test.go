package keyop_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

func names(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint("k", i))
	}
	return out
}

func text(n int) string { return strings.Repeat("v", n) }

func TestValid(t *testing.T) {
	undo := func(n int) keyop.Op { return keyop.Op{Verb: keyop.Undo, Sessions: make([]core.SessionID, n)} }
	for _, c := range []struct {
		name   string
		change func(*keyop.Op) // of a Take of one key
		valid  bool
	}{
		{"no TTL and no value", func(*keyop.Op) {}, true},
		{"no verb", func(op *keyop.Op) { op.Verb = 0 }, false},
		{"an unknown verb", func(op *keyop.Op) { op.Verb = keyop.Undo + 1 }, false},
		{"no match", func(op *keyop.Op) { op.Match = 0 }, false},
		{"an unknown match", func(op *keyop.Op) { op.Verb, op.Match = keyop.Free, keyop.MatchStamp+1 }, false},
		{"Take by prefix", func(op *keyop.Op) { op.Match = keyop.MatchPrefix }, true},
		{"Take by owner", func(op *keyop.Op) { op.Match = keyop.MatchOwner }, false},
		{"Take from any owner", func(op *keyop.Op) { op.Match = keyop.MatchAnyOwner }, false},
		{"Free from any owner", func(op *keyop.Op) { op.Verb, op.Match = keyop.Free, keyop.MatchAnyOwner }, true},

		{"no names", func(op *keyop.Op) { op.Names = nil }, false},
		{"the most names", func(op *keyop.Op) { op.Names = names(keyop.MaxKeys) }, true},
		{"too many names", func(op *keyop.Op) { op.Names = names(keyop.MaxKeys + 1) }, false},
		{"a name twice", func(op *keyop.Op) { op.Names = []string{"a", "b", "a"} }, false},
		{"an empty name", func(op *keyop.Op) { op.Names = []string{"a", ""} }, false},
		{"a binary name", func(op *keyop.Op) { op.Names[0] = "\xff" }, false},
		{"the longest name", func(op *keyop.Op) { op.Names[0] = text(core.MaxName) }, true},
		{"too long a name", func(op *keyop.Op) { op.Names[0] = text(core.MaxName + 1) }, false},

		{"a negative TTL", func(op *keyop.Op) { op.TTL = -keyop.MinTTL }, false},
		{"too short a TTL", func(op *keyop.Op) { op.TTL = keyop.MinTTL - 1 }, false},
		{"the shortest TTL", func(op *keyop.Op) { op.TTL = keyop.MinTTL }, true},
		{"the longest TTL", func(op *keyop.Op) { op.TTL = keyop.MaxTTL }, true},
		{"too long a TTL", func(op *keyop.Op) { op.TTL = keyop.MaxTTL + 1 }, false},

		{"the longest binary values", func(op *keyop.Op) { op.Value, op.Compare = text(keyop.MaxValue-1)+"\xff", text(keyop.MaxValue) }, true},
		{"too long a value", func(op *keyop.Op) { op.Value = text(keyop.MaxValue + 1) }, false},
		{"too long a value to compare", func(op *keyop.Op) { op.Compare = text(keyop.MaxValue + 1) }, false},
		{"the longest metadata", func(op *keyop.Op) { op.Metadata = text(core.MaxMetadata) }, true},
		{"too long metadata", func(op *keyop.Op) { op.Metadata = text(core.MaxMetadata + 1) }, false},
		{"too long an owner", func(op *keyop.Op) { op.Owner = text(core.MaxMetadata + 1) }, false},
		{"too long a client", func(op *keyop.Op) { op.Client = text(core.MaxMetadata + 1) }, false},

		{"Take with a condition", func(op *keyop.Op) { op.If = keyop.IfTTL }, false},
		{"Read with a condition", func(op *keyop.Op) { op.Verb, op.If = keyop.Read, keyop.IfTTL }, false},
		{"two conditions", func(op *keyop.Op) { op.Verb, op.If = keyop.ExtendTo, keyop.IfTTL|keyop.IfShorter }, true},
		{"an unknown condition", func(op *keyop.Op) { op.Verb, op.If = keyop.ExtendTo, keyop.IfShorter<<1 }, false},

		{"Queue", func(op *keyop.Op) { op.Queue = true }, true},
		{"Queue for two keys", func(op *keyop.Op) { op.Queue, op.Names = true, names(2) }, false},
		{"Queue for Free", func(op *keyop.Op) { op.Queue, op.Verb = true, keyop.Free }, false},

		{"Take with sessions", func(op *keyop.Op) { op.Sessions = undo(1).Sessions }, false},
		{"Undo with names", func(op *keyop.Op) { op.Verb, op.Sessions = keyop.Undo, undo(1).Sessions }, false},
		{"Undo of nothing", func(op *keyop.Op) { *op = undo(0) }, false},
		{"Undo of the most keys", func(op *keyop.Op) { *op = undo(keyop.MaxKeys) }, true},
		{"Undo of too many keys", func(op *keyop.Op) { *op = undo(keyop.MaxKeys + 1) }, false},
	} {
		op := &keyop.Op{Verb: keyop.Take, Names: []string{"k"}, Match: keyop.MatchNothing}
		if c.change(op); op.Valid() != c.valid {
			t.Errorf("%s: valid is %v", c.name, !c.valid)
		}
	}
}

func TestMatches(t *testing.T) {
	keys := []string{"ann ab", "ann abc", "ann a", "ann ", "bob ab", " ab"} // owner and value
	for match, want := range map[keyop.Match][]string{
		0:                   nil,
		keyop.MatchNothing:  nil,
		keyop.MatchValue:    keys[:1],
		keyop.MatchPrefix:   keys[:2],
		keyop.MatchOwner:    keys[:4],
		keyop.MatchAnyOwner: keys,
	} {
		op := &keyop.Op{Match: match, Owner: "ann", Compare: "ab", Value: "a"}
		got := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
			owner, value, _ := strings.Cut(key, " ")
			return !op.Matches(owner, value)
		})
		if !slices.Equal(got, want) {
			t.Errorf("match %d applies to %q, want %q", match, got, want)
		}
	}
}

func TestAppliedAndCreated(t *testing.T) {
	r := keyop.Result{Status: keyop.OK, Keys: []keyop.Key{
		{Applied: true, Created: true, Session: 9}, {Session: 3}, {Applied: true, Session: 4}, {Applied: true, Created: true, Session: 7},
	}}
	if n, created := r.NumApplied(), r.Created(); n != 3 || !slices.Equal(created, []core.SessionID{9, 7}) {
		t.Errorf("%d keys are applied, and %v created", n, created)
	}
}
