// Package wire implements the state machine's binary encoding. It is used for commands in the log,
// for records in snapshots, and as the input to the state hash.
//
// The fields of a record follow each other without tags. Unsigned numbers are uvarints, signed ones
// are zigzag varints, and strings and lists begin with their length. Each value has exactly one
// encoding, which the state hash needs and protocol buffers do not guarantee. The file format, such
// as the header of a snapshot, specifies which version of the records follows.
//
// The package does not define any record types, and it does no I/O.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrCorrupt means that the input is not a valid encoding.
var ErrCorrupt = errors.New("corrupt encoding")

// AppendUint appends an unsigned number.
func AppendUint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](b []byte, v T) []byte {
	return binary.AppendUvarint(b, uint64(v))
}

// AppendInt appends a signed number.
func AppendInt[T ~int | ~int32 | ~int64](b []byte, v T) []byte {
	return binary.AppendVarint(b, int64(v))
}

// AppendString appends a string or a byte slice.
func AppendString[T ~string | ~[]byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendOptional appends the last field of a record, or nothing if the field is empty. This allows
// a field to be added to an existing record type.
func AppendOptional(b []byte, s string) []byte {
	if s == "" {
		return b
	}
	return AppendString(b, s)
}

// AppendBool appends a bool.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// A Decoder reads the fields of a record. After the first error it only returns zero values, and
// Close returns the error.
type Decoder struct {
	rest   []byte
	err    error
	shared map[string]string // strings that the Shared method has interned
}

// NewDecoder returns a decoder that reads from b without modifying it.
func NewDecoder(b []byte) *Decoder { return &Decoder{rest: b} }

// Reset makes the decoder read from b and clears any earlier error.
func (d *Decoder) Reset(b []byte) { d.rest, d.err = b, nil }

// Failed reports whether there was an error.
func (d *Decoder) Failed() bool { return d.err != nil }

// Fail records an error that the caller found in the record, and discards the remaining input.
func (d *Decoder) Fail(what string) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrCorrupt, what)
	}
	d.rest = nil
}

// Uint reads an unsigned number of at most limit.
func (d *Decoder) Uint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || v > limit || n > 1 && d.rest[n-1] == 0 {
		d.Fail("invalid number")
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// Int reads a signed number.
func (d *Decoder) Int() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 || n > 1 && d.rest[n-1] == 0 {
		d.Fail("invalid number")
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// Int32 reads a signed number of 32 bits.
func (d *Decoder) Int32() int32 {
	v := d.Int()
	if v != int64(int32(v)) {
		d.Fail("invalid number")
		return 0
	}
	return int32(v)
}

// Len reads the length of a list. It fails if the length exceeds the number of remaining bytes, so
// that a corrupt length cannot cause a huge allocation. A short encoded element may still decode to
// a large struct, so callers should allocate a few elements at a time, and stop when Failed returns
// true.
func (d *Decoder) Len() int {
	return int(d.Uint(uint64(len(d.rest))))
}

// String reads a string. The result is a copy, so that it does not keep the input in memory.
func (d *Decoder) String() string { return string(d.view()) }

// Shared reads and interns a string that is likely to appear in many records. Equal strings share
// memory, even across calls to Reset.
func (d *Decoder) Shared() string {
	b := d.view()
	s, ok := d.shared[string(b)]
	if !ok {
		if s = string(b); d.shared == nil {
			d.shared = map[string]string{}
		}
		d.shared[s] = s
	}
	return s
}

// Text reads a string that must not be empty.
func (d *Decoder) Text() string {
	s := d.String()
	if s == "" {
		d.Fail("empty string")
	}
	return s
}

// Fill reads exactly len(to) bytes.
func (d *Decoder) Fill(to []byte) {
	if len(d.rest) < len(to) {
		d.Fail("too short")
		return
	}
	copy(to, d.rest)
	d.rest = d.rest[len(to):]
}

// Bool reads a bool.
func (d *Decoder) Bool() bool { return d.Uint(1) == 1 }

// Optional reads what AppendOptional appended. It must be the last field of the record.
func (d *Decoder) Optional() string {
	if len(d.rest) == 0 {
		return ""
	}
	return d.Text()
}

// More reports whether there is more input.
func (d *Decoder) More() bool { return len(d.rest) > 0 }

// Close returns the first error. Remaining input is an error as well.
func (d *Decoder) Close() error {
	if d.err == nil && len(d.rest) > 0 {
		d.Fail("data after the last field")
	}
	return d.err
}

func (d *Decoder) view() []byte {
	n := d.Len()
	if n > len(d.rest) {
		d.Fail("too short")
		return nil
	}
	v := d.rest[:n]
	d.rest = d.rest[n:]
	return v
}

// ReadRecord takes the next record and passes it to decode, which must read all of it.
func ReadRecord(take func() (*Decoder, error), decode func(*Decoder)) error {
	d, err := take()
	if err != nil {
		return err
	}
	decode(d)
	return d.Close()
}
