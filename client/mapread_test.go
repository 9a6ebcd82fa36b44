package client_test

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

func TestMapReadsNeedNoEntry(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		m := client.NewMap[string, int](c, "m")
		index := func() uint64 { return must(c.Describe(t.Context(), client.KindMap, "m"))(t).Index }
		m.Store("k", 0)
		before := index()
		for i := range 10 {
			m.Store("k", i) // the reads must not carry the acknowledgement of its result
			v, _ := m.Load("k")
			wantEqual(t, "the value", v, i)
			m.Range(func(_ string, v int) bool {
				wantEqual(t, "the value in Range", v, i)
				return true
			})
		}
		wantEqual(t, "the entries for ten stores and a Describe", index()-before, 11)
	})
}

// A read that a partitioned leader cannot serve moves to the next leader.
func TestMapReadDuringAFailover(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		m := client.NewMap[string, int](cluster.Dial(), "m")
		m.Store("k", 1)
		var others []*coordtest.Node
		for i, leader := 0, cluster.Leader(); i < 3; i++ {
			if n := cluster.Node(i); n != leader {
				others = append(others, n)
			}
		}
		cluster.Partition(others)
		wantErr(t, errOf2(m.LoadContext(within(t, time.Millisecond), "k")), context.DeadlineExceeded)
		cluster.Heal()
		m.Store("k", 2)
		cluster.Partition(others)
		v, _ := m.Load("k")
		wantEqual(t, "the value", v, 2)
	})
}

func errOf2[A, B any](_ A, _ B, err error) error { return err }

// After a write with an unknown outcome, a read shows whether the write took effect.
func TestMapReadAfterAnAbandonedWrite(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		m := client.NewMap[string, int](c, "m")
		cluster.Pause(c)
		wantErr(t, m.StoreContext(within(t, time.Millisecond), "k", 1), client.ErrUnknown)
		var read sync.WaitGroup
		read.Go(func() {
			v, _ := m.Load("k")
			wantEqual(t, "the value", v, 1)
		})
		synctest.Wait()
		cluster.Resume(c)
		read.Wait()
	})
}

// The results of these reads are several times as large as a stream's outbox.
func TestConcurrentRangesOfAFullMap(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		m := client.NewMap[string, []byte](cluster.Dial(), "m", client.WithCodec(client.Raw()))
		const entries = 8
		for i := range entries {
			m.Store(strconv.Itoa(i), []byte(strings.Repeat("x", 60_000)))
		}
		began := time.Now()
		var readers sync.WaitGroup
		for range 200 {
			readers.Go(func() {
				n := 0
				for _, err := range m.All(within(t, time.Minute)) {
					if err == nil {
						n++
					}
				}
				wantEqual(t, "the number of entries", n, entries)
			})
		}
		readers.Wait()
		wantAfter(t, began, 0) // without a reconnect
	})
}
