package protocol

import (
	"fmt"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/wire"
)

// minKeyOpBytes is the size of the shortest encoded op, which has one byte per field.
const minKeyOpBytes = 15

// ParseKeyOp decodes a Redis client's op that was received from another node.
func ParseKeyOp(data []byte) (*keyop.Op, error) {
	d := wire.NewDecoder(data)
	op := keyop.DecodeClippedOp(d)
	if err := d.Close(); err != nil {
		return nil, fmt.Errorf("decode key op: %w", err)
	}
	return op, nil
}

// ParseKeyResult decodes the result of a Redis client's op.
func ParseKeyResult(data []byte) (keyop.Result, error) {
	d := wire.NewDecoder(data)
	r := keyop.DecodeResult(d)
	if err := d.Close(); err != nil {
		return keyop.Result{}, fmt.Errorf("decode key result: %w", err)
	}
	return r, nil
}
