package load

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/anishathalye/porcupine"

	"coordd.dev/test/jepsen-lite/history"
)

// A keyStep is an operation on the model of one key. The value "" means that the key does not exist.
type keyStep struct {
	before    string // the value that the key must have before the step, or anyValue
	notBefore string // a value that the key must not have before the step, or anyValue
	after     string // the value that the key has after the step; anyValue if the step does not change it

	// rank is above 0 for a change that perhaps never happened and whose value nobody saw; see keyState.
	rank int
}

const (
	anyValue    = "*"
	unseenValue = "?" // written by a store that perhaps never happened
)

// A keyState is a state of the model. After an outage there are many changes that perhaps never happened.
// All such stores have the same effect, and so have all such deletes. The search for an order would take
// too long if it tried each permutation of them, so the model allows them only in the order of their
// ranks. stores and deletes are the last ranks that happened.
type keyState struct {
	value           string
	stores, deletes int
}

func keyModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return keyState{} },
		Step: func(state, step, _ any) (bool, any) {
			k, _ := state.(keyState)
			s, _ := step.(keyStep)
			switch {
			case s.rank > 0 && s.after == unseenValue:
				k.stores++
				return s.rank == k.stores, keyState{unseenValue, k.stores, k.deletes}
			case s.rank > 0:
				k.deletes++
				return s.rank == k.deletes, keyState{"", k.stores, k.deletes}
			case s.before != anyValue && s.before != k.value, s.notBefore == k.value:
				return false, k
			case s.after != anyValue:
				k.value = s.after
			}
			return true, k
		},
	}
}

// keyStepOf returns what an operation did according to its result. If the outcome is unknown, it returns what
// the operation did if it had an effect.
func keyStepOf(o *history.Op) keyStep {
	s := keyStep{before: anyValue, notBefore: anyValue, after: anyValue}
	ok := o.Outcome == history.OK
	switch o.Verb {
	case "load":
		s.before = o.Value
	case "listed":
		if o.Found {
			s.notBefore = ""
		} else {
			s.before = ""
		}
	case "store":
		s.after = string(o.ID)
	case "delete", "clear":
		s.after = ""
	case "swap", "loadanddelete":
		if s.after = ""; o.Verb == "swap" {
			s.after = string(o.ID)
		}
		if ok {
			s.before = o.Old
		}
	case "loadorstore":
		s.before, s.after = "", string(o.ID)
		if ok && o.Found {
			s.before, s.after = o.Old, anyValue
		}
	case "cas", "cad":
		if ok && !o.Found {
			s.notBefore = o.Old
			break
		}
		if s.before, s.after = o.Old, ""; o.Verb == "cas" {
			s.after = string(o.ID)
		}
	}
	return s
}

// valueAfter returns the value after the step as far as it is known. before is the last known value.
func (s keyStep) valueAfter(before string) string {
	switch {
	case s.after != anyValue:
		return s.after
	case s.before != anyValue:
		return s.before
	}
	return before
}

// A keyHistory is what the history shows of one key of a map.
type keyHistory struct {
	name      string
	ops       []*history.Op
	stale     []*history.Op          // stale reads
	seenBy    map[string]int64       // by value: when it certainly had been written, because a client read it
	writes    map[string]*history.Op // by value
	revisions []history.Pair         // values with their revisions
}

func checkMaps(ops []*history.Op) []Verdict {
	linearizable := Verdict{Checker: "linearizable", Object: "map"}
	stale := Verdict{Checker: "stale reads", Object: "map"}
	objects := byObject(ops)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		keys := keyHistories(object, objects[object])
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			keys[key].checkLinearizable(&linearizable)
			keys[key].checkStale(&stale)
		}
		linearizable.count("maps", 1)
	}
	return withCoverage("map", ops, []Verdict{linearizable, stale}, "changes", "listings of an entry", "stale reads of a value")
}

// keyHistories splits the history of a map by key. A clear or a range counts as an operation on each key.
func keyHistories(object string, ops []*history.Op) map[string]*keyHistory {
	keys := map[string]*keyHistory{}
	for _, o := range ops {
		names := []string{o.Key}
		for _, e := range o.Entries {
			names = append(names, e.Key)
		}
		for _, key := range names {
			if key != "" && keys[key] == nil {
				keys[key] = &keyHistory{name: "key " + key + " of " + object, seenBy: map[string]int64{}, writes: map[string]*history.Op{}}
			}
		}
	}
	for _, o := range ops {
		switch {
		case o.Outcome == history.Failed:
		case o.Verb == "range" && o.Outcome == history.OK:
			for key, k := range keys {
				k.addRange(key, o)
			}
		case o.Verb == "clear":
			for _, k := range keys {
				k.ops = append(k.ops, o)
			}
		case o.Key != "":
			keys[o.Key].add(o)
		}
	}
	return keys
}

// addRange adds what a range returned for the key as a load.
func (k *keyHistory) addRange(key string, o *history.Op) {
	load := *o
	load.Verb, load.Key, load.Entries = "load", key, nil
	for _, e := range o.Entries {
		if e.Key == key {
			load.Value, load.Found = e.Value, true
			k.revisions = append(k.revisions, e)
		}
	}
	k.add(&load)
}

func (k *keyHistory) add(o *history.Op) {
	if o.Outcome == history.OK && o.Found {
		for _, value := range []string{o.Value, o.Old} {
			if before, ok := k.seenBy[value]; value != "" && (!ok || o.Return < before) {
				k.seenBy[value] = o.Return
			}
		}
	}
	k.writes[string(o.ID)] = o
	if o.Verb == "stale" {
		k.stale = append(k.stale, o)
	} else {
		k.ops = append(k.ops, o)
	}
}

// checkLinearizable searches for an order of the operations. If the outcome of a change is unknown, but a
// client saw its value, the change happened before that client's call returned. The other changes with an
// unknown outcome may have happened at any time or never. The search includes them only if there is no
// order without them.
func (k *keyHistory) checkLinearizable(v *Verdict) {
	var certain, uncertain []porcupine.Operation
	ranks := map[string]int{}
	for _, o := range k.ops {
		s := keyStepOf(o)
		op := porcupine.Operation{Input: s, Call: o.Call, Return: o.Return, Metadata: o}
		seenBy, seen := k.seenBy[string(o.ID)]
		switch {
		case o.Outcome == history.OK:
			if s.after != anyValue {
				v.count("changes", 1)
			}
			if o.Verb == "listed" && o.Found {
				v.count("listings of an entry", 1)
			}
			certain = append(certain, op)
		case s.after == anyValue: // a read without a result
		case seen && s.after != "":
			op.Return = seenBy
			certain = append(certain, op)
		default:
			if s.after != "" {
				s.after = unseenValue
			}
			ranks[s.after]++
			s.rank = ranks[s.after]
			op.Input, op.Return = s, history.Never
			uncertain = append(uncertain, op)
		}
	}
	if len(uncertain) > 0 && porcupine.CheckOperationsTimeout(keyModel(), certain, searchTimeout) != porcupine.Ok {
		certain = append(certain, uncertain...)
		v.count("keys that need unknown changes", 1)
	}
	v.checkLinearizable(k.name, keyModel(), certain)
}

// checkStale checks that each stale read returned a value that had been written, and that this was the value
// at the revision that the read reported.
func (k *keyHistory) checkStale(v *Verdict) {
	slices.SortFunc(k.revisions, func(a, b history.Pair) int { return cmp.Compare(a.N, b.N) })
	writtenAt := map[string]int64{} // revisions by value
	for _, e := range k.revisions {
		writtenAt[e.Value] = e.N
	}
	slices.SortFunc(k.stale, func(a, b *history.Op) int { return cmp.Compare(a.N, b.N) })
	replaced := map[string]*history.Op{} // by value: a read at a later revision that returned another value
	last := ""
	for _, o := range k.stale {
		if o.Outcome != history.OK {
			continue
		}
		v.Checked++
		if o.Value != last {
			replaced[last] = o
			last = o.Value
		}
		if !o.Found {
			continue
		}
		v.count("stale reads of a value", 1)
		write, revision := k.writes[o.Value], writtenAt[o.Value]
		var current history.Pair // the latest known value at the revision of the read
		if i := sort.Search(len(k.revisions), func(i int) bool { return k.revisions[i].N > o.N }); i > 0 {
			current = k.revisions[i-1]
		}
		result := fmt.Sprintf("%s returned value %q for %s at revision %d", o, o.Value, k.name, o.N)
		switch {
		case write == nil || write.Call > o.Return:
			v.violationf("%s, but no client had written it.", result)
		case replaced[o.Value] != nil:
			v.violationf("%s, although %s had returned another value at revision %d.", result, replaced[o.Value], replaced[o.Value].N)
		case revision > o.N:
			v.violationf("%s, but the value was written at revision %d.", result, revision)
		case k.writes[current.Value] != nil && effectiveBy(write) < k.writes[current.Value].Call:
			v.violationf("%s, but the value was %s since revision %d.", result, current.Value, current.N)
		}
	}
}
