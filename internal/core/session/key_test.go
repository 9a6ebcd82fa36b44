package session_test

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/wire"
)

// A modelKey is a key session in the simplest implementation of the table.
type modelKey struct {
	session.Key
	endsAt core.Clock
}

// A keyComparison does the same to a table and to a map of key sessions.
type keyComparison struct {
	table session.Table
	keys  map[core.SessionID]modelKey
	clock core.Clock

	copied     session.Table // an earlier copy, which must not change
	copiedKeys map[core.SessionID]modelKey
}

var words = []string{"a", "b"}

func drawWord(t *rapid.T) string { return rapid.SampledFrom(words).Draw(t, "word") }

// drawLease returns a lease and its model. As in the machine, no two places have the same name, owner and value.
func (r *keyComparison) drawLease(t *rapid.T) (session.Lease, modelKey) {
	k := session.Key{
		Name: drawWord(t), Value: drawWord(t), Owner: drawWord(t), Client: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "client"),
		Confirmed: rapid.Bool().Draw(t, "confirmed"), Stamp: rapid.Uint64Range(0, 2).Draw(t, "stamp"),
	}
	k.Place = rapid.Bool().Draw(t, "place") && placeOf(r.keys, k.Name, k.Owner, k.Value) == 0
	l := session.Lease{TTL: rapid.Int64Range(0, 20).Draw(t, "ttl"), Key: &k}
	if l.TTL == 0 {
		return l, modelKey{k, core.Never}
	}
	return l, modelKey{k, r.clock + core.Clock(l.TTL)}
}

func placeOf(keys map[core.SessionID]modelKey, name, owner, value string) core.SessionID {
	for s, k := range keys {
		if k.Place && k.Name == name && k.Owner == owner && k.Value == value {
			return s
		}
	}
	return 0
}

func (r *keyComparison) anyKey(t *rapid.T) core.SessionID {
	if len(r.keys) == 0 {
		t.Skip("there is no key")
	}
	return rapid.SampledFrom(slices.Sorted(maps.Keys(r.keys))).Draw(t, "session")
}

func (r *keyComparison) open(t *rapid.T) {
	if rapid.Bool().Draw(t, "share a slot of the cache") {
		r.table.SkipTo(r.table.LastID() + session.CacheSize - 1)
	}
	l, k := r.drawLease(t)
	r.keys[r.table.Open(l, 0, r.clock)] = k
}

func (r *keyComparison) update(t *rapid.T) {
	s := r.anyKey(t)
	_, k := r.drawLease(t)
	r.table.UpdateKey(s, k.Key)
	r.keys[s] = modelKey{k.Key, r.keys[s].endsAt}
}

func (r *keyComparison) restart(t *rapid.T) {
	s := r.anyKey(t)
	l, k := r.drawLease(t)
	r.table.RestartKey(s, l, r.clock)
	r.keys[s] = k
}

func (r *keyComparison) end(t *rapid.T, s core.SessionID) {
	r.table.End(s, r.clock)
	delete(r.keys, s)
	if _, known := r.table.State(s); known || r.table.Key(s) != nil {
		t.Fatalf("key session %v is known after its end", s)
	}
}

func (r *keyComparison) advance(t *rapid.T) {
	r.clock += core.Clock(rapid.IntRange(1, 8).Draw(t, "time"))
	for id, ok := r.table.Due(r.clock); ok; id, ok = r.table.Due(r.clock) {
		if k := r.keys[id.Session]; k.endsAt > r.clock {
			t.Fatalf("%+v is due at %d", k, r.clock)
		}
		r.end(t, id.Session)
	}
}

func (r *keyComparison) restore(t *rapid.T) {
	var records [][]byte
	err := r.table.Save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	sum := r.table.Sum()
	r.table = session.NewTable()
	err = r.table.Restore(func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	})
	if err != nil || r.table.Sum() != sum {
		t.Fatalf("the restored table has the hash %#x, want %#x; error %v", r.table.Sum(), sum, err)
	}
}

// compareKeys checks everything that a table says about its key sessions. Their timers must be exact.
func compareKeys(t *rapid.T, table *session.Table, keys map[core.SessionID]modelKey) {
	if err := table.Check(nil); err != nil {
		t.Fatal(err)
	}
	next, byClient := core.Never, map[string]int64{}
	var places []core.SessionID
	for _, s := range slices.Sorted(maps.Keys(keys)) {
		k := keys[s]
		if st, live := table.Live(s); !live || !st.IsKey() || table.Unary(s) || *table.Key(s) != k.Key {
			t.Fatalf("session %v has %+v and %+v, want %+v", s, st, table.Key(s), k)
		}
		if got, want := table.Place(k.Name, k.Owner, k.Value), placeOf(keys, k.Name, k.Owner, k.Value); got != want {
			t.Fatalf("the place for %+v is %v, want %v", k, got, want)
		}
		if k.Place {
			places = append(places, s)
		}
		next = min(next, k.endsAt)
		byClient[k.Client]++
	}
	for _, client := range words {
		ledger := quota.NewLedger()
		ledger.Recount(table.Charges)
		if got := ledger.Usage(quota.Client(client), quota.RedisKeys).Used; got != byClient[client] {
			t.Fatalf("client %s has %d keys, want %d", client, got, byClient[client])
		}
	}
	all, numPlaces := table.NumKeys()
	if live, _ := table.Len(); live != 0 || all != int64(len(keys)) || numPlaces != int64(len(places)) || !slices.Equal(slices.Sorted(table.Places()), places) {
		t.Fatalf("%d sessions, %d keys and %d places are counted for %+v", live, all, numPlaces, keys)
	}
	if at, ok := table.NextDue(); ok != (next != core.Never) || ok && at != next {
		t.Fatalf("the next timer is at %d (%v), want %d", at, ok, next)
	}
}

func TestKeysMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &keyComparison{table: session.NewTable(), copied: session.NewTable(), keys: map[core.SessionID]modelKey{}}
		t.Repeat(map[string]func(*rapid.T){
			"open": r.open, "open too": r.open, "update": r.update, "restart": r.restart, "advance": r.advance, "restore": r.restore,
			"end":  func(t *rapid.T) { r.end(t, r.anyKey(t)) },
			"copy": func(*rapid.T) { r.copied, r.copiedKeys = r.table.Copy(), maps.Clone(r.keys) },
			"": func(t *rapid.T) {
				compareKeys(t, &r.table, r.keys)
				compareKeys(t, &r.copied, r.copiedKeys)
			},
		})
	})
}
