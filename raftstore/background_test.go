package raftstore_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/raftstore"
)

// Each step joins an entry of others, even a full one, and they never wait for it. Alone, it waits for them a while.
func TestBackgroundJoinsOtherEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startLog(t, raftstore.Config{MaxEntryBytes: 1})
		began := time.Now()
		for _, step := range []string{"1", "2", "3"} {
			go func() {
				if _, result, err := l.ProposeBackground(t.Context(), []byte(step)); err != nil || result != step {
					t.Errorf("step %s has the result %v, %v", step, result, err)
				}
			}()
			synctest.Wait()
		}
		var got []string
		for _, other := range []string{"a", "b", ""} {
			if other != "" {
				l.Submit([]byte(other), 0, raftstore.Ordinary, nil)
			}
			entry := <-e.appends
			got = append(got, fmt.Sprint(entry.commands(), " at ", time.Since(began)))
			time.Sleep(time.Millisecond)
			entry.commit(1)
			synctest.Wait()
		}
		if diff := cmp.Diff([]string{"[a 1] at 0s", "[b 2] at 1ms", "[3] at 4ms"}, got); diff != "" {
			t.Errorf("entries (-want +got):\n%s", diff)
		}
	})
}

func TestBackgroundEndsWithTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startLog(t, raftstore.Config{})
		time.AfterFunc(time.Millisecond, func() { e.state.Set(raftstore.State{Term: 2}) })
		if _, _, err := l.ProposeBackground(t.Context(), []byte("1")); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
	})
}
