package hraft

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"coordd.dev/raftstore/hraft/hrafttest"
)

var errBroken = errors.New("disk is broken")

// A brokenStore returns err from all its methods if err is set.
type brokenStore struct {
	*raft.InmemStore
	err    error
	writes int
}

func (b *brokenStore) write(f func() error) error {
	b.writes++
	if b.err != nil {
		return b.err
	}
	return f()
}

func (b *brokenStore) StoreLogs(logs []*raft.Log) error {
	return b.write(func() error { return b.InmemStore.StoreLogs(logs) })
}

func (b *brokenStore) DeleteRange(first, last uint64) error {
	return b.write(func() error { return b.InmemStore.DeleteRange(first, last) })
}

func (b *brokenStore) Set(key, value []byte) error {
	return b.write(func() error { return b.InmemStore.Set(key, value) })
}

func (b *brokenStore) SetUint64(key []byte, value uint64) error {
	return b.write(func() error { return b.InmemStore.SetUint64(key, value) })
}

func (b *brokenStore) GetLog(index uint64, l *raft.Log) error {
	if b.err != nil {
		return b.err
	}
	return b.InmemStore.GetLog(index, l)
}

// returns reports whether f returns. Otherwise f ended its goroutine.
func returns(f func()) bool {
	back := make(chan bool, 1)
	go func() {
		came := false
		defer func() { back <- came }()
		f()
		came = true
	}()
	return <-back
}

// The first error of a store is reported. Nothing is written after it, even if the store would work
// again.
func TestFailStopStores(t *testing.T) {
	for name, test := range map[string]struct {
		do      func(failStopLog, failStopStable)
		returns bool // false if the call ends its goroutine
	}{
		"StoreLog":    {func(l failStopLog, _ failStopStable) { _ = l.StoreLog(&raft.Log{Index: 2}) }, true},
		"DeleteRange": {func(l failStopLog, _ failStopStable) { _ = l.DeleteRange(1, 1) }, true},
		"GetLog":      {func(l failStopLog, _ failStopStable) { _ = l.GetLog(1, new(raft.Log)) }, false},
		"Set":         {func(_ failStopLog, s failStopStable) { _ = s.Set([]byte("k"), nil) }, false},
		"SetUint64":   {func(_ failStopLog, s failStopStable) { _ = s.SetUint64([]byte("k"), 1) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			store := &brokenStore{InmemStore: raft.NewInmemStore()}
			f := newFailure()
			l, s := failStopLog{store, storeWriter{f, time.Hour, new(writeTimes), nil}}, failStopStable{store, storeWriter{f, time.Hour, new(writeTimes), nil}}
			if err := l.StoreLog(&raft.Log{Index: 1}); err != nil || !returns(func() { test.do(l, s) }) {
				t.Fatalf("the store works, but the error is %v, or the call did not return", err)
			}
			if err := f.get(); err != nil {
				t.Fatalf("the node failed with %v", err)
			}
			store.err = errBroken
			if got := returns(func() { test.do(l, s) }); got != test.returns {
				t.Errorf("the failed call returns: %v, want %v", got, test.returns)
			}
			if err := f.get(); !errors.Is(err, errBroken) {
				t.Errorf("the node failed with %v", err)
			}
			<-f.failed
			store.err = nil
			writes := store.writes
			if err := l.StoreLog(&raft.Log{Index: 3}); !errors.Is(err, errBroken) {
				t.Errorf("write after a failure: %v", err)
			}
			if returns(func() { _ = s.SetUint64([]byte("k"), 2) }) {
				t.Error("a term was written after a failure")
			}
			if store.writes != writes {
				t.Error("the store was written to after a failure")
			}
		})
	}
}

// raft.ErrLogNotFound is no failure.
func TestNotFoundIsNoFailure(t *testing.T) {
	f := newFailure()
	err := failStopLog{raft.NewInmemStore(), storeWriter{f, time.Hour, new(writeTimes), nil}}.GetLog(5, new(raft.Log))
	if !errors.Is(err, raft.ErrLogNotFound) || f.get() != nil {
		t.Errorf("get: %v, failure: %v", err, f.get())
	}
}

// If a process is suspended during a write, only one timer has expired when it continues, however late
// that is. The write does not count as stalled.
func TestStallSteps(t *testing.T) {
	f := newFailure()
	s := storeWriter{f, time.Hour, new(writeTimes), nil}.startStallTimer("write")
	for range stallSteps - 1 {
		s.tick()
	}
	if err := f.get(); err != nil {
		t.Errorf("the node failed with %v", err)
	}
	s.tick()
	if err := f.get(); !errors.Is(err, errStalled) {
		t.Errorf("the node failed with %v", err)
	}
	s = storeWriter{newFailure(), time.Hour, new(writeTimes), nil}.startStallTimer("write")
	s.stop()
	for range stallSteps {
		s.tick() // a timer that expired just before stop
	}
	if err := s.failure.get(); err != nil {
		t.Errorf("failed after the write: %v", err)
	}
}

// A bitFlippingLog flips a bit in the data of one entry when it is read, as a disk may do.
type bitFlippingLog struct {
	raft.LogStore
	index uint64
}

func (r bitFlippingLog) GetLog(index uint64, l *raft.Log) error {
	err := r.LogStore.GetLog(index, l)
	if index == r.index && err == nil {
		l.Data = bytes.Clone(l.Data)
		l.Data[len(l.Data)-1] ^= 1
	}
	return err
}

// Fault 11: raft-wal does not verify entries that it reads, and raft does not verify those that it
// receives. An Engine neither applies nor sends an entry that differs from the one that was logged, and
// does not store it if it arrives like that.
func TestFault11DamagedEntry(t *testing.T) {
	t.Run("read", func(t *testing.T) {
		store := raft.NewInmemStore()
		if err := (checksumLog{store}).StoreLogs([]*raft.Log{logOf(1, 1, commandsOf(1, "a")), logOf(2, 1, commandsOf(1, "b"))}); err != nil {
			t.Fatal(err)
		}
		damaged := bitFlippingLog{store, 2}
		if err := damaged.GetLog(2, new(raft.Log)); err != nil {
			t.Errorf("the store alone returned %v", err) // it does not notice the damage
		}
		f := newFailure()
		guarded := failStopLog{checksumLog{damaged}, storeWriter{f, time.Hour, new(writeTimes), nil}}
		if err := guarded.GetLog(1, new(raft.Log)); err != nil {
			t.Errorf("entry 1: %v", err)
		}
		if returns(func() { _ = guarded.GetLog(2, new(raft.Log)) }) {
			t.Error("GetLog returned the damaged entry 2")
		}
		if err := f.get(); !errors.Is(err, ErrDamaged) {
			t.Errorf("the node failed with %v", err)
		}
	})
	flipped := func(f *follower) *raft.AppendEntriesRequest {
		r := f.request(2, 1, 2, 3, 3)
		r.Entries[1].Data = bytes.Clone(r.Entries[1].Data)
		r.Entries[1].Data[len(r.Entries[1].Data)-1] ^= 1
		return r
	}
	t.Run("arrived", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withFollower(t, new(hrafttest.Disk), func(f *follower) {
				if a := <-f.send(flipped(f), nil); !errors.Is(a.Error, ErrDamaged) {
					t.Errorf("the response is %+v, %v", a.Response, a.Error)
				}
				if last, err := f.stores.LastIndex(); last != 1 || err != nil {
					t.Errorf("the log ends at %d, %v", last, err)
				}
				f.wantAppended(f.append(2, 3)) // as the leader does after a refusal
				f.wantLog(2, 3)
			})
		})
	})
	t.Run("arrived, without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAlone(t, new(hrafttest.Disk), func(f *follower) {
				f.wantAppended(f.send(flipped(f), nil))
				f.wantLog(2, 3)
				synctest.Wait()
				if err := f.failure.get(); err == nil {
					t.Error("the entry that raft stored is not damaged")
				}
			})
		})
	})
}

// verifyEntry notices a change of every part of an entry.
func TestEntryChecksum(t *testing.T) {
	whole := raft.Log{Index: 7, Term: 3, Type: raft.LogConfiguration, Data: []byte("who")}
	whole.Extensions = entryChecksum(&whole)
	if err := verifyEntry(7, &whole); err != nil {
		t.Error(err)
	}
	for name, change := range map[string]func(l *raft.Log){
		"index":          func(l *raft.Log) { l.Index++ },
		"term":           func(l *raft.Log) { l.Term ^= 1 << 60 },
		"type":           func(l *raft.Log) { l.Type = raft.LogCommand },
		"data":           func(l *raft.Log) { l.Data = []byte("wha") },
		"cut":            func(l *raft.Log) { l.Data = nil },
		"checksum":       func(l *raft.Log) { l.Extensions = append(bytes.Clone(l.Extensions[:4]), 0) },
		"no checksum":    func(l *raft.Log) { l.Extensions = nil },
		"newer checksum": func(l *raft.Log) { l.Extensions = append([]byte{2}, l.Extensions[1:]...) },
	} {
		l := whole
		change(&l)
		if err := verifyEntry(l.Index, &l); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := verifyEntry(6, &whole); !errors.Is(err, ErrDamaged) {
		t.Errorf("the entry is at another index: %v", err)
	}
	store := raft.NewInmemStore()
	broken := whole
	broken.Term++
	if err := (checksumLog{store}).StoreLogs([]*raft.Log{&broken}); !errors.Is(err, ErrDamaged) {
		t.Errorf("the write returned %v", err)
	}
}

// A countingLog counts the entries that were not in the cache.
type countingLog struct {
	*raft.InmemStore
	reads int
}

func (c *countingLog) GetLog(index uint64, l *raft.Log) error {
	c.reads++
	return c.InmemStore.GetLog(index, l)
}

func entriesFrom(first uint64, n, size int) []*raft.Log {
	logs := make([]*raft.Log, n)
	for i := range logs {
		logs[i] = &raft.Log{Index: first + uint64(i), Term: 1, Data: make([]byte, size)}
	}
	return logs
}

func newCounting(t *testing.T, entries, budget int) (*countingLog, *cachedLog) {
	store := &countingLog{InmemStore: raft.NewInmemStore()}
	c, err := newCachedLog(store, entries, budget)
	if err != nil {
		t.Fatal(err)
	}
	return store, c
}

// The cache has the newest entries, up to its limits for their number and size.
func TestCacheBounds(t *testing.T) {
	for _, test := range []struct {
		name            string
		entries, budget int
		size, misses    int
	}{
		{"entries", 10, 1 << 20, 100, 90},
		{"bytes", 1000, 2000, 100, 80},
		{"none", 1000, 50, 100, 99}, // the newest entry is cached even if it is larger than the limit
	} {
		t.Run(test.name, func(t *testing.T) {
			store, c := newCounting(t, test.entries, test.budget)
			if err := c.StoreLogs(entriesFrom(1, 100, test.size)); err != nil {
				t.Fatal(err)
			}
			for i := uint64(1); i <= 100; i++ {
				var l raft.Log
				if err := c.GetLog(i, &l); err != nil || l.Index != i {
					t.Fatalf("entry %d: %+v, %v", i, l, err)
				}
			}
			if store.reads != test.misses {
				t.Errorf("the cache missed %d entries, want %d", store.reads, test.misses)
			}
		})
	}
}

// With the cache, a log has the same entries as without it, after any sequence of appends and deletions
// at both ends.
func TestCacheAgainstStore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		store, model := raft.NewInmemStore(), raft.NewInmemStore()
		c, err := newCachedLog(store, rapid.IntRange(1, 8).Draw(t, "entries"), rapid.IntRange(1, 100).Draw(t, "budget"))
		if err != nil {
			t.Fatal(err)
		}
		next, term := uint64(1), uint64(1)
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				logs := entriesFrom(next, rapid.IntRange(1, 5).Draw(t, "n"), rapid.IntRange(0, 40).Draw(t, "size"))
				for _, l := range logs {
					l.Term = term
				}
				if err := errors.Join(c.StoreLogs(logs), model.StoreLogs(logs)); err != nil {
					t.Fatal(err)
				}
				next += uint64(len(logs))
			},
			"cut end": func(t *rapid.T) {
				first, _ := model.FirstIndex()
				if first == 0 {
					return
				}
				from := rapid.Uint64Range(first+1, next).Draw(t, "from")
				if err := errors.Join(c.DeleteRange(from, next-1), model.DeleteRange(from, next-1)); err != nil {
					t.Fatal(err)
				}
				next, term = from, term+1
			},
			"cut beginning": func(t *rapid.T) {
				first, _ := model.FirstIndex()
				if first == 0 {
					return
				}
				to := rapid.Uint64Range(first, next-1).Draw(t, "to")
				if err := errors.Join(c.DeleteRange(first, to), model.DeleteRange(first, to)); err != nil {
					t.Fatal(err)
				}
			},
			"jump": func(t *rapid.T) { // as after the installation of a snapshot
				if err := errors.Join(c.DeleteRange(1, next), model.DeleteRange(1, next)); err != nil {
					t.Fatal(err)
				}
				next += rapid.Uint64Range(1, 20).Draw(t, "gap")
			},
			"": func(t *rapid.T) { compareLogs(t, c, model, next) },
		})
	})
}

func compareLogs(t *rapid.T, c *cachedLog, model *raft.InmemStore, next uint64) {
	for i := uint64(1); i <= next+1; i++ {
		var got, want raft.Log
		gotErr, wantErr := c.GetLog(i, &got), model.GetLog(i, &want)
		if !errors.Is(gotErr, wantErr) || got.Index != want.Index || got.Term != want.Term || len(got.Data) != len(want.Data) {
			t.Fatalf("entry %d: %v %v, without the cache %v %v", i, got, gotErr, want, wantErr)
		}
	}
	size := 0
	for i := c.first; i < c.next; i++ {
		size += len(c.entry(i).Data)
	}
	if c.size != size {
		t.Fatalf("size is %d, but the cached entries have %d bytes", c.size, size)
	}
}

// raft-wal still returns deleted entries until it deletes their file. The cache hides them, also if the
// log was empty when it was opened. A log that was deleted completely may continue below its old end.
func TestCacheOnDisk(t *testing.T) {
	d, err := OpenDisk(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	c, err := newCachedLog(d.LogStore, 4, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := errors.Join(c.StoreLogs(entriesFrom(1, 100, 10)), c.DeleteRange(1, 50)); err != nil {
		t.Fatal(err)
	}
	if err := c.GetLog(7, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("entry 7 was deleted, but GetLog returned %v", err)
	}
	if err := errors.Join(c.DeleteRange(51, 100), c.StoreLogs(entriesFrom(81, 40, 10))); err != nil {
		t.Fatal(err)
	}
	if err := c.GetLog(90, &l); err != nil || l.Index != 90 {
		t.Errorf("entry 90 exists, but GetLog returned entry %v, %v", l.Index, err)
	}
}

// An entry whose write failed is not cached.
func TestCacheFailedWrite(t *testing.T) {
	store := &brokenStore{InmemStore: raft.NewInmemStore(), err: errBroken}
	c, err := newCachedLog(store, 10, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, errBroken) {
		t.Errorf("store: %v", err)
	}
	store.err = nil
	if err := c.GetLog(1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("get: %v", err)
	}
}
