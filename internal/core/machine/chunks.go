package machine

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core/wire"
)

// A chunkReader reads the chunks of a snapshot, and hashes everything that it reads.
type chunkReader struct {
	r   *bufio.Reader
	sum *xxhash.Digest
	buf []byte
	d   wire.Decoder // decodes buf
}

func (s *chunkReader) readFull(b []byte) error {
	if _, err := io.ReadFull(s.r, b); err != nil {
		return err
	}
	_, err := s.sum.Write(b)
	return err
}

// chunk returns a decoder for the next chunk. The decoder is valid until chunk is called again.
func (s *chunkReader) chunk() (*wire.Decoder, error) {
	head, err := s.r.Peek(binary.MaxVarintLen64)
	size, n := binary.Uvarint(head) // Peek returns fewer bytes only at the end of the snapshot
	switch {
	case n <= 0 && err != nil:
		return nil, err
	case n <= 0 || size > maxChunk || n > 1 && head[n-1] == 0:
		return nil, fmt.Errorf("invalid chunk length %x", head)
	}
	if err := s.readFull(head[:n]); err != nil {
		return nil, err
	}
	if uint64(cap(s.buf)) < size {
		s.buf = make([]byte, size)
	}
	s.buf = s.buf[:size]
	if err := s.readFull(s.buf); err != nil {
		return nil, err
	}
	s.d.Reset(s.buf)
	return &s.d, nil
}
