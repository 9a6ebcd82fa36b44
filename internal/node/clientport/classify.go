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

	"coordd.dev/internal/certs"
)

const (
	detectTimeout = 5 * time.Second // begins after the TLS handshake

	// maxAhead bounds what is read of an HTTP/2 connection. Before it knows the settings of the server, a
	// client may send headers and 64 KiB of data.
	maxAhead = 128 << 10

	// Defaults of HTTP/2, in bytes, which hold until a server announces other values.
	maxFrameBytes    = 16 << 10
	headerTableBytes = 4 << 10

	maxHeaderBytes = 32 << 10 // more than either server accepts, so that the server refuses the request
)

// tlsRequired answers a request in plain text on a port with TLS, in the form of the API's errors.
const tlsRequired = "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n" +
	`{"error": {"code": 3, "status": "INVALID_ARGUMENT", "reason": "INVALID", ` +
	`"message": "request: received plain text, but this port requires TLS; use https with the cluster's CA certificate"}}` + "\n"

// classify does the TLS handshake if the port has TLS, and finds out which server the client wants.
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

// beginsHTTP1 reports whether four or more bytes begin with a method other than that of HTTP/2's preface.
func beginsHTTP1(first []byte) bool {
	return first[0] >= 'A' && first[0] <= 'Z' && !bytes.HasPrefix(first, []byte("PRI "))
}

// handshake puts TLS on the connection, and returns the protocols that the client offers. If it fails,
// it gives the client time to read why.
func (c *conn) handshake(ctx context.Context, h *certs.Handshaker, conf *tls.Config) (offered []string, err error) {
	raw := c.Conn
	secured, offered, err := h.Handshake(ctx, raw, conf)
	if err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil && beginsHTTP1(plain.RecordHeader[:]) {
			_, _ = io.WriteString(raw, tlsRequired) // fails if the client has gone
		}
		certs.Linger(raw)
		return nil, err
	}
	c.Conn, c.state = secured, new(secured.ConnectionState())
	return offered, nil
}

// peekRequest reports whether the first request of an HTTP/2 connection is something other than gRPC.
// If no request comes in time, it tells the client to connect again when it has one: a guess could
// leave a connection to the wrong server in the client's pool.
//
// Many clients send no request before they have the server's settings, so peekRequest sends an empty
// SETTINGS frame. It removes the client's acknowledgement, which the HTTP server would take for a
// protocol error. The gRPC server ignores acknowledgements.
func (c *conn) peekRequest() (isHTTP bool, err error) {
	var ahead bytes.Buffer
	defer func() { c.ahead = ahead.Bytes() }()
	in := io.TeeReader(io.LimitReader(c.Conn, maxAhead), &ahead)
	framer := http2.NewFramer(c.Conn, in)
	framer.SetMaxReadFrameSize(maxFrameBytes)
	framer.MaxHeaderListSize = maxHeaderBytes
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	if err := framer.WriteSettings(); err != nil {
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
