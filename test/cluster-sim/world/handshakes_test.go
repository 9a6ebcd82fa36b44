package world

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

// A respondingConn always has data to read.
type respondingConn struct{ net.Conn }

func (respondingConn) Read(b []byte) (int, error) { return len(b), nil }
func (respondingConn) Close() error               { return nil }

func TestOnlyInterruptedHandshakesAreOrphaned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h handshakes
		connect := func(host string, greeted bool) net.Conn {
			conn, err := h.track(func(context.Context, string) (net.Conn, error) { return respondingConn{}, nil })(t.Context(), host+clientPort)
			testenv.Must(t, err)
			if greeted {
				_, err = conn.Read(make([]byte, 1))
				testenv.Must(t, err)
			}
			return conn
		}
		connect("silent", false)
		connect("established", true)
		connect("redialled", false)
		connect("powered", false)
		testenv.Must(t, connect("closed", false).Close())
		time.Sleep(2 * time.Second)
		connect("greeted", true)
		for _, host := range []string{"silent", "established", "redialled", "closed", "greeted", "undialled"} {
			h.powerOff(host, time.Second)
		}
		connect("redialled", false)

		for host, want := range map[string]bool{
			"silent": true, "greeted": true, "established": false, "redialled": false, "powered": false, "closed": false, "undialled": false,
		} {
			if got := h.areOrphaned([]*server{{host: "silent"}, {host: host}}); got != want {
				t.Errorf("%s: areOrphaned is %t, want %t", host, got, want)
			}
		}
	})
}
