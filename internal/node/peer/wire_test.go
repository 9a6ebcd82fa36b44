package peer

import (
	"bytes"
	"testing"
)

// Any bytes give a request or an error, and encoding the request gives the same bytes again.
func FuzzReadRequest(f *testing.F) {
	f.Add(handshakeRequest{Purpose: purposeRaft, Cluster: "c", Node: "n", Target: "t", Address: "a:1", LastSeen: 1 << 40}.encode())
	f.Add([]byte("coordd\x01\x01\xff"))
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		g, err := readRequest(r)
		if err != nil || g.Version != version {
			return
		}
		if read := data[:len(data)-r.Len()]; !bytes.Equal(g.encode(), read) {
			t.Errorf("read %q as %+v", read, g)
		}
	})
}
