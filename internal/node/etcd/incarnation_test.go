package etcd

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/raft/v3"

	"coordd.dev/internal/testenv"
)

func TestMemberCatchesUpAfterLosingPowerDuringASnapshot(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "c")
	w.startAll()
	w.stop("c")
	var writers sync.WaitGroup
	for range minLogEntries + 2*trimInterval {
		writers.Go(func() {
			if err := put(t.Context(), w.running["a"], "key", "1"); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()

	dropped := make(chan net.Conn, 100)
	w.wrap = func(l net.Listener) net.Listener { return snapshotDropper{l, dropped} }
	w.start("c", false)
	select {
	case conn := <-dropped:
		defer conn.Close()
	case <-time.After(testenv.Patience):
		t.Fatal("the leader sent no snapshot")
	}
	w.stop("c")
	w.wrap = nil
	w.start("c", false)
	w.get("c", "1")
}

// A snapshotDropper never responds to a snapshot, and leaves its connection open.
type snapshotDropper struct {
	net.Listener
	dropped chan<- net.Conn
}

func (l snapshotDropper) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &droppingConn{Conn: conn, dropped: l.dropped}, err
}

type droppingConn struct {
	net.Conn
	dropped chan<- net.Conn
	silent  atomic.Bool
}

func (c *droppingConn) Read(p []byte) (int, error) {
	if c.silent.Load() {
		return 0, io.EOF
	}
	n, err := c.Conn.Read(p)
	if bytes.Contains(p[:n], []byte(rafthttp.RaftSnapshotPrefix)) {
		c.silent.Store(true)
		c.dropped <- c.Conn
		return 0, io.EOF
	}
	return n, err
}

func (c *droppingConn) Close() error {
	if c.silent.Load() {
		return nil
	}
	return c.Conn.Close()
}

func TestOnlyARestartAbandonsASnapshot(t *testing.T) {
	var abandoned uint64
	handler := abandonLostSnapshots(http.NotFoundHandler(), func(id types.ID) bool { return id <= 2 },
		func(id uint64, _ raft.SnapshotStatus) { abandoned = id })
	for _, c := range []struct {
		name, from, url string
		want            uint64
	}{
		{"first request", "1", "http://a@host", 0},
		{"another member", "2", "http://b:X@host", 0},
		{"restart", "1", "http://a:Y@host", 1},
		{"reconnect", "1", "http://a:Y@host", 0},
		{"not a Raft request", "", "", 0},
		{"not a member", "3", "http://c:X@host", 0},
		{"restart of a non-member", "3", "http://c:Y@host", 0},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, rafthttp.RaftPrefix, nil)
		r.Header.Set("X-Server-From", c.from)
		r.Header.Set("X-PeerURLs", c.url)
		abandoned = 0
		if handler.ServeHTTP(httptest.NewRecorder(), r); abandoned != c.want {
			t.Errorf("%s: abandoned the snapshot of member %d, want %d", c.name, abandoned, c.want)
		}
	}
}
