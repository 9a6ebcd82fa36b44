package raftstore_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/raftstore"
)

type pacedEngine struct{ *fakeEngine }

func (pacedEngine) Pace() (bytesPerSecond, entryOverhead int64) { return 100, 6 }

func TestPaceDelaysOnlyQueuedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEngine(t)
		l := raftstore.NewLog(pacedEngine{e}, raftstore.Config{})
		defer l.Close()
		e.lead(t, l, 1)
		began := time.Now()
		for _, command := range []string{"aaaa", "bb", "cc", "a long command", "d"} {
			l.Submit([]byte(command), 0, raftstore.Ordinary, nil)
		}
		time.AfterFunc(30*time.Millisecond, func() { l.Submit([]byte("renew"), 0, raftstore.Ahead, nil) })
		time.AfterFunc(40*time.Millisecond, l.Tick)
		want := []string{"[aaaa] at 0s", "[renew] at 30ms", "[] at 40ms", "[bb cc] at 100ms", "[a long command] at 200ms", "[d] at 400ms"}
		var got []string
		for range want {
			entry := <-e.appends
			got = append(got, fmt.Sprint(entry.commands(), " at ", time.Since(began)))
			entry.commit(1)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("entries (-want +got):\n%s", diff)
		}
	})
}
