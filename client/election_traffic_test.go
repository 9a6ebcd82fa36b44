package client_test

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A meteredConn counts the bytes in both directions.
type meteredConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestLeaderDoesNotFetchCandidates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const candidates, calls = 100, 10
		cluster := coordtest.New(t)
		e := cluster.Dial().Election("e")
		leadership := campaign(t, e, "10.0.0.0:8080")
		for i := 1; i < candidates; i++ {
			candidate(t, cluster, e, fmt.Sprintf("10.0.0.%d:8080", i), i)
		}
		var bytes atomic.Int64
		reader := cluster.Dial(client.WrapConns(func(c net.Conn) net.Conn { return meteredConn{c, &bytes} }))
		perCall := func(f func()) int64 {
			synctest.Wait()
			bytes.Store(0)
			for range calls {
				f()
			}
			synctest.Wait()
			return bytes.Load() / calls
		}
		leader := perCall(func() { wantLeader(t, reader, "10.0.0.0:8080") })
		all := perCall(func() {
			if n := len(must(reader.Election("e").Candidates(t.Context()))(t)); n != candidates {
				t.Errorf("got %d candidates, want %d", n, candidates)
			}
		})
		t.Logf("bytes per call: Leader %d, Candidates %d", leader, all)
		if leader > all/10 {
			t.Error("Leader transfers more than a tenth of what Candidates does")
		}
		testenv.Must(t, leadership.Err())
	})
}
