package world

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
)

// The HTTP/2 framing constants of RFC 9113.
const (
	frameHeaderSize      = 9
	frameSettings        = 4
	settingSize          = 6
	maxConcurrentStreams = 3
)

// limitStreams lowers the stream limit that the server announces on an HTTP/2 connection without TLS.
func limitStreams(conn net.Conn, limit uint32) net.Conn {
	return &streamLimiter{Conn: conn, limit: limit}
}

type streamLimiter struct {
	net.Conn
	limit   uint32
	lowered bool
	frame   bytes.Buffer // the unread part of the current frame
}

// Read implements net.Conn.
func (c *streamLimiter) Read(p []byte) (int, error) {
	if c.frame.Len() == 0 {
		if c.lowered {
			return c.Conn.Read(p)
		}
		if err := c.readFrame(); err != nil {
			return 0, err
		}
	}
	return c.frame.Read(p)
}

func (c *streamLimiter) readFrame() error {
	if _, err := io.CopyN(&c.frame, c.Conn, frameHeaderSize); err != nil {
		return err
	}
	lengthAndType := binary.BigEndian.Uint32(c.frame.Bytes())
	if _, err := io.CopyN(&c.frame, c.Conn, int64(lengthAndType>>8)); err != nil || byte(lengthAndType) != frameSettings {
		return err
	}
	for s := c.frame.Bytes()[frameHeaderSize:]; len(s) >= settingSize; s = s[settingSize:] {
		if binary.BigEndian.Uint16(s) == maxConcurrentStreams {
			binary.BigEndian.PutUint32(s[2:], c.limit)
			c.lowered = true
		}
	}
	return nil
}
