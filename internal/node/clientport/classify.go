package clientport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"coordd.dev/internal/rpc/certs"
)

const (
	detectTimeout = 5 * time.Second // limits protocol detection, not including the TLS handshake

	// maxAhead limits how much of an HTTP/2 connection is read ahead. Before a client has received the
	// server's settings, it may send headers and 64 KiB of data.
	maxAhead = 128 << 10

	// HTTP/2 defaults, in bytes. They apply until a server announces other values.
	maxFrameBytes    = 16 << 10
	headerTableBytes = 4 << 10

	maxHeaderBytes = 32 << 10 // more than either server accepts, so that rejecting the request is left to the server
)

// tlsRequired is the response to a plaintext request on a TLS port. It uses the API's error format.
const tlsRequired = "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n" +
	`{"error": {"code": 3, "status": "INVALID_ARGUMENT", "reason": "INVALID", ` +
	`"message": "request: received plain text, but this port requires TLS; use https with the cluster's CA certificate"}}` + "\n"

// classify performs the TLS handshake, if the port uses TLS, and determines which server should get the
// connection.
func (p *Port) classify(ctx context.Context, raw net.Conn) (c *conn, isHTTP bool, err error) {
	c = &conn{Conn: raw, gate: p.gate}
	var offered []string
	if p.tls != nil {
		if offered, err = c.handshake(ctx, p.handshaker, p.tls); err != nil {
			return nil, false, err
		}
	}
	if err := raw.SetDeadline(time.Now().Add(detectTimeout)); err != nil {
		return nil, false, err
	}
	switch h1, h2 := slices.Contains(offered, "http/1.1"), slices.Contains(offered, "h2"); {
	case h1 && h2:
		isHTTP, err = c.peekRequest()
	case h1 || h2:
		isHTTP = h1
	default:
		c.ahead = make([]byte, len("PRI "))
		_, err = io.ReadFull(c.Conn, c.ahead)
		isHTTP = beginsHTTP1(c.ahead)
	}
	return c, isHTTP, errors.Join(err, raw.SetDeadline(time.Time{}))
}

// beginsHTTP1 reports whether the given bytes start with an HTTP method. The method PRI does not count, because it
// begins the HTTP/2 preface. The caller must pass at least four bytes.
func beginsHTTP1(first []byte) bool {
	return first[0] >= 'A' && first[0] <= 'Z' && !bytes.HasPrefix(first, []byte("PRI "))
}

// handshake upgrades the connection to TLS and returns the ALPN protocols that the client offered. If the
// handshake fails, it gives the client time to read the reason.
func (c *conn) handshake(ctx context.Context, h *certs.Handshaker, conf *tls.Config) (offered []string, err error) {
	raw := c.Conn
	secured, offered, err := h.Handshake(ctx, raw, conf)
	if err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil && beginsHTTP1(plain.RecordHeader[:]) {
			_, _ = io.WriteString(raw, tlsRequired) // fails if the client has disconnected
		}
		certs.Linger(raw)
		return nil, err
	}
	c.Conn, c.state = secured, new(secured.ConnectionState())
	return offered, nil
}

// peekRequest reports whether the first request of an HTTP/2 connection is something other than gRPC. If
// no request arrives in time, it sends GOAWAY, so that the client reconnects when it has a request to send. If
// peekRequest guessed the protocol instead, the client's pool could be left with a connection to the wrong server.
//
// Many clients send no request until they have received the server's settings, so peekRequest sends a
// SETTINGS frame. It removes the client's acknowledgement from the bytes that are replayed, because
// the HTTP server would treat it as a protocol error. The gRPC server ignores acknowledgements.
func (c *conn) peekRequest() (isHTTP bool, err error) {
	var ahead bytes.Buffer
	defer func() { c.ahead = ahead.Bytes() }()
	in := io.TeeReader(io.LimitReader(c.Conn, maxAhead), &ahead)
	framer := http2.NewFramer(c.Conn, in)
	framer.SetMaxReadFrameSize(maxFrameBytes)
	framer.MaxHeaderListSize = maxHeaderBytes
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	// The HTTP server sends this setting, and RFC 9218 forbids changing it after the first SETTINGS frame.
	if err := framer.WriteSettings(http2.Setting{ID: http2.SettingNoRFC7540Priorities, Val: 1}); err != nil {
		return false, err
	}
	if _, err := io.CopyN(io.Discard, in, int64(len(http2.ClientPreface))); err != nil {
		return false, err
	}
	for acknowledged := false; !isHTTP || !acknowledged; {
		start := ahead.Len()
		frame, err := framer.ReadFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) && c.SetDeadline(time.Now().Add(time.Second)) == nil {
			_ = framer.WriteGoAway(0, http2.ErrCodeNo, nil) // says that no request was processed
		}
		if err != nil {
			return false, err
		}
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if f.IsAck() {
				ahead.Truncate(start)
				acknowledged = true
			}
		case *http2.MetaHeadersFrame:
			if !isHTTP && slices.ContainsFunc(f.Fields, isGRPCContentType) {
				return false, nil
			}
			isHTTP = true
		}
	}
	return true, nil
}

func isGRPCContentType(f hpack.HeaderField) bool {
	return f.Name == "content-type" && strings.HasPrefix(f.Value, "application/grpc")
}
