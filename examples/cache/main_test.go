package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

const ttl = 2 * time.Second

// A table is a slow database with one row.
type table struct {
	now   atomic.Int64 // version of the row
	reads atomic.Int64
	slow  func() // called after the row was read and before it is returned
	err   error
}

func (d *table) read(context.Context, string) (row, error) {
	d.reads.Add(1)
	version := d.now.Load()
	d.slow()
	return row{fmt.Sprint(version), version}, d.err
}

func part() demo.Env { return demo.Env{Run: "test"} }

// open returns a cache that watches the versions.
func open(t *testing.T, cluster *coordtest.Cluster, d *table) (s *cache, stop func()) {
	s = newCache(cluster.Dial(client.WithTTL(ttl)), part(), d.read)
	if err := s.versions.of.StoreContext(t.Context(), "another", 1); err != nil {
		t.Fatal(err)
	}
	return s, s.start(t.Context())
}

func (s *cache) heardOf() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known["x"]
}

// A cache never returns a row that is older than the version it knows, and about one process reads
// each version.
func TestNoOldRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const versions, processes = 20, 3
		cluster := coordtest.New(t)
		d := &table{slow: func() { time.Sleep(5 * time.Millisecond) }}
		var readers sync.WaitGroup
		for range processes {
			s, stop := open(t, cluster, d)
			defer stop()
			for range 2 {
				readers.Go(func() {
					for last := int64(0); last < versions; time.Sleep(time.Millisecond) {
						heard := s.heardOf()
						r, err := s.get(t.Context(), "x")
						if err != nil || r.Version < heard {
							t.Errorf("got version %d when %d was known: %v", r.Version, heard, err)
							return
						}
						last = r.Version
					}
				})
			}
		}
		writer := newVersions(cluster.Dial(), part())
		for range versions {
			time.Sleep(20 * time.Millisecond)
			if err := writer.changed(t.Context(), "x", d.now.Add(1)); err != nil {
				t.Error(err)
			}
		}
		readers.Wait()
		if n := d.reads.Load(); n > 2*versions {
			t.Errorf("%d versions of the row were read %d times", versions, n)
		}
	})
}

// A failing database gets one read for all processes. The cluster does not keep the error, and keeps the row only for a while.
func TestSharedFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		d := &table{slow: func() { time.Sleep(time.Second) }, err: errors.New("overloaded")}
		get := func(want string, reads int64) {
			t.Helper()
			var readers sync.WaitGroup
			for range 3 {
				s, stop := open(t, cluster, d)
				defer stop()
				readers.Go(func() {
					if _, err := s.get(t.Context(), "x"); !strings.Contains(fmt.Sprint(err), want) {
						t.Errorf("got the error %v, want %s", err, want)
					}
				})
			}
			if readers.Wait(); d.reads.Load() != reads {
				t.Errorf("the row was read %d times, want %d", d.reads.Load(), reads)
			}
		}
		get("overloaded", 1)
		d.err = nil
		get("<nil>", 2)
		get("<nil>", 2)
		time.Sleep(time.Minute)
		get("<nil>", 3)
	})
}

// A row that was read before a change, but arrives after it, is not returned.
func TestRowChangesWhileItIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		reading, goOn := make(chan bool), make(chan bool)
		var first sync.Once
		d := &table{slow: func() { first.Do(func() { reading <- true; <-goOn }) }}
		s, stop := open(t, cluster, d)
		defer stop()
		got := make(chan row)
		go func() {
			r, err := s.get(t.Context(), "x")
			if err != nil {
				t.Error(err)
			}
			got <- r
		}()
		<-reading
		if err := s.versions.changed(t.Context(), "x", d.now.Add(1)); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		goOn <- true
		if r := <-got; r.Version != 1 {
			t.Errorf("got version %d", r.Version)
		}
	})
}

// A cache without a connection drops its rows when its lease ends. Later it works again.
func TestLostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		d := &table{slow: func() {}}
		s, stop := open(t, cluster, d)
		defer stop()
		expect := func(version, reads int64) {
			t.Helper()
			r, err := s.get(t.Context(), "x")
			if err != nil || r.Version != version || d.reads.Load() != reads {
				t.Errorf("got version %d after %d reads: %v", r.Version, d.reads.Load(), err)
			}
		}
		expect(0, 1)
		expect(0, 1)
		cluster.Pause(s.client)
		if err := newVersions(cluster.Dial(), part()).changed(t.Context(), "x", d.now.Add(1)); err != nil {
			t.Error(err)
		}
		expect(0, 1) // the lease is still valid, so the old row is returned
		time.Sleep(ttl)
		expect(1, 2)
		expect(1, 3) // without a session each call reads from the database
		cluster.Resume(s.client)
		time.Sleep(time.Minute)
		expect(1, 4)
		expect(1, 4)
	})
}

// The output is what the documentation of the example describes.
func TestExample(t *testing.T) {
	got := demotest.Run(t)
	for _, reader := range []string{"a", "b", "c"} {
		for _, price := range []string{"10", "20", "30"} {
			if !strings.Contains(got, "reader-"+reader+": the lamp costs "+price) {
				t.Errorf("reader %s does not print the price %s:\n%s", reader, price, got)
			}
		}
	}
	if n := strings.Count(got, "database: reads lamp"); n > 2*3 {
		t.Errorf("three versions were read %d times:\n%s", n, got)
	}
}
