package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	// mapPeriod is how long all processes use one map before they move on to the next. It keeps the
	// number of operations on a key small enough to check them together.
	mapPeriod = 5 * time.Second

	// maxUnusedMaps is the number of maps in a row that may be empty because the cluster was down. Where
	// more are empty, the run had not begun yet.
	maxUnusedMaps = 12
)

// mapWorkload reads and changes maps with all their methods. The value that an operation writes is its ID.
//
//	load, stale            Key; Found; Value; for a stale read also N, its revision
//	store, delete          Key
//	loadorstore            Key; Found if there was a value, which is Old; then nothing was stored
//	swap, loadanddelete    Key; Found if there was a value, which is Old
//	cas, cad               Key; Old is the expected value; Found if it was there (compare and swap or delete)
//	clear                  no other fields
//	range                  Entries with their revisions
//	listed                 Key; Found if a listing shows an entry in a map that has no other key
func mapWorkload() Workload {
	return Workload{
		Name: "map", Threads: 3,
		About: "Workers read and change a few keys of a map, with all its methods. They also read and list the maps at random nodes, " +
			"with JSON. Each key must be linearizable, acknowledged changes " +
			"must be there in the end, and a stale read must return the value of the revision that it reports.",
		Run: func(ctx context.Context, w *Worker) {
			var reading sync.WaitGroup
			defer reading.Wait()
			if len(w.Endpoints) > 0 { // the nodes of coordtest serve no JSON
				reader := w.fork()
				reading.Go(func() { readMapsAtAnyNode(ctx, reader) })
			}
			m := &mapUser{Worker: w}
			w.repeat(ctx, m.step)
		},
		Final: func(ctx context.Context, w *Worker) error {
			for number, unused := period(mapPeriod), 0; unused < maxUnusedMaps && number >= 0; number-- {
				m := &mapUser{Worker: w, number: number}
				n, err := m.readAll(ctx)
				if err != nil {
					return err
				}
				if unused++; n > 0 {
					unused = 0
				}
			}
			return nil
		},
		Check: checkMaps,
	}
}

// A mapUser is a worker that uses a new map in each time period.
type mapUser struct {
	*Worker
	number int64
	known  map[string]string // the last known value of each key
}

func (m *mapUser) object() string { return fmt.Sprintf("map/%d", m.number) }

// A listing shows only the number of a map's entries. Each period therefore has a second map, whose only key is
// listedKey.
const listedKey = "listed"

func (m *mapUser) listedObject() string { return m.object() + "/listed" }

func (m *mapUser) handle() *client.Map[string, string] {
	return client.NewMap[string, string](m.Client, m.object())
}

// step does one operation on a random key.
func (m *mapUser) step(ctx context.Context) {
	if now := period(mapPeriod); now != m.number || m.known == nil {
		m.number, m.known = now, map[string]string{}
	}
	// The timeout is long, because each change that is given up has an unknown outcome.
	ctx, cancel := context.WithTimeout(ctx, m.TTL)
	defer cancel()
	h := m.handle()
	o := history.Op{Object: m.object(), Key: m.randomKey(6)}
	switch n := m.Rand.IntN(44); {
	case n >= 40:
		o.Object, o.Key = m.listedObject(), listedKey
		m.change(ctx, client.NewMap[string, string](m.Client, o.Object), o, 4+m.Rand.IntN(4)) // a store or a delete
	case n < 20:
		m.change(ctx, h, o, n)
	case n < 24:
		o.Verb = "stale"
		_, _ = m.record(o, func(o *history.Op) error {
			v, ok, revision, err := h.LoadStale(ctx, o.Key)
			if errors.Is(err, client.ErrNotFound) {
				err = nil
			}
			o.Value, o.Found, o.N = v, ok, signed(revision)
			return err
		})
	case n == 24:
		_, _ = m.readAll(ctx)
	case n == 25 && m.Rand.IntN(4) == 0:
		o.Verb, o.Key = "clear", ""
		_, _ = m.record(o, func(*history.Op) error { return h.ClearContext(ctx) })
	default:
		o.Verb = "load"
		m.recordKey(o, func(o *history.Op) (err error) {
			o.Value, o.Found, err = h.LoadContext(ctx, o.Key)
			return err
		})
	}
}

// change does one of the operations that can change a key. n is a random number below 20.
func (m *mapUser) change(ctx context.Context, h *client.Map[string, string], o history.Op, n int) {
	expected := cmp.Or(m.known[o.Key], "none")
	var call func(o *history.Op) error
	switch {
	case n < 6:
		o.Verb = "store"
		call = func(o *history.Op) error { return h.StoreContext(ctx, o.Key, string(o.ID)) }
	case n < 8:
		o.Verb = "delete"
		call = func(o *history.Op) error { return h.DeleteContext(ctx, o.Key) }
	case n < 10:
		o.Verb = "loadorstore"
		call = func(o *history.Op) error {
			v, loaded, err := h.LoadOrStoreContext(ctx, o.Key, string(o.ID))
			if o.Found = loaded; loaded {
				o.Old = v
			}
			return err
		}
	case n < 12:
		o.Verb = "swap"
		call = func(o *history.Op) (err error) {
			o.Old, o.Found, err = h.SwapContext(ctx, o.Key, string(o.ID))
			return err
		}
	case n == 12:
		o.Verb = "loadanddelete"
		call = func(o *history.Op) (err error) {
			o.Old, o.Found, err = h.LoadAndDeleteContext(ctx, o.Key)
			return err
		}
	case n == 13:
		o.Verb, o.Old = "cad", expected
		call = func(o *history.Op) (err error) {
			o.Found, err = h.CompareAndDeleteContext(ctx, o.Key, o.Old)
			return err
		}
	default:
		o.Verb, o.Old = "cas", expected
		call = func(o *history.Op) (err error) {
			o.Found, err = h.CompareAndSwapContext(ctx, o.Key, o.Old, string(o.ID))
			return err
		}
	}
	m.recordKey(o, call)
}

// recordKey is record for an operation on one key. It also remembers the value that the key has afterwards.
func (m *mapUser) recordKey(o history.Op, call func(o *history.Op) error) {
	done, err := m.record(o, call)
	if err == nil {
		m.known[o.Key] = keyStepOf(done).valueAfter(m.known[o.Key])
	}
}

// readAll records all entries of the map and returns their number.
func (m *mapUser) readAll(ctx context.Context) (n int, err error) {
	done, err := m.record(history.Op{Object: m.object(), Verb: "range"}, func(o *history.Op) error {
		for e, err := range m.handle().All(ctx) {
			if err != nil {
				return err
			}
			o.Entries = append(o.Entries, history.Pair{Key: e.Key, Value: e.Value, N: signed(e.Revision)})
		}
		return nil
	})
	return len(done.Entries), err
}
