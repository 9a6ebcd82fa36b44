package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	// ArgumentCost is the overhead that each argument adds to a command's size, in addition to its length.
	ArgumentCost = 16

	// Input that declares larger sizes is treated as a protocol error rather than as an oversized command.
	// Redis has the same limits.
	maxArguments = 1<<31 - 1
	maxBulk      = 512 << 20

	maxHeader = 32 // maximum size of the line that declares an array's or a string's length
)

// ErrTooLarge means that a command exceeded the size limit. The Reader has skipped the command, and can read
// the next one.
var ErrTooLarge = errors.New("command is too large")

// A ProtocolError means that the input is not RESP. The Reader cannot be used afterwards.
type ProtocolError string

func (e ProtocolError) Error() string { return "Protocol error: " + string(e) }

// A Reader reads commands. It supports both arrays of bulk strings, which client libraries send, and inline
// commands, which people type.
type Reader struct {
	in   *bufio.Reader
	args []string
}

// NewReader returns a Reader that reads from r only when it needs more bytes for the current command.
func NewReader(r io.Reader) *Reader { return &Reader{in: bufio.NewReader(r)} }

// Read returns the name and arguments of the next command, which may be at most limit bytes. It skips empty
// commands. The next call reuses the slice, but the strings remain valid.
func (r *Reader) Read(limit int) ([]string, error) {
	for {
		clear(r.args)
		r.args = r.args[:0]
		first, err := r.in.Peek(1)
		if err != nil {
			return nil, err
		}
		if first[0] == '*' {
			err = r.readArray(limit)
		} else {
			err = r.readInline(limit)
		}
		if err != nil {
			return nil, err
		}
		if len(r.args) > 0 {
			return r.args, nil
		}
	}
}

// Buffered returns the number of bytes that have been read from the input but not yet parsed.
func (r *Reader) Buffered() int { return r.in.Buffered() }

func (r *Reader) readArray(room int) error {
	const invalidCount, invalidLength = ProtocolError("invalid multibulk length"), ProtocolError("invalid bulk length")
	count, err := r.readLength('*', maxArguments, invalidCount)
	if err != nil {
		return err
	}
	for range count {
		n, err := r.readLength('$', maxBulk, invalidLength)
		if err != nil {
			return err
		}
		if n < 0 {
			return invalidLength
		}
		if room = max(room-n-ArgumentCost, -1); room < 0 {
			_, err = r.in.Discard(n)
		} else {
			err = r.readArgument(n)
		}
		if err != nil {
			return err
		}
		if err := r.readEnd(); err != nil {
			return err
		}
	}
	if room < 0 {
		return ErrTooLarge
	}
	return nil
}

// readLength reads a line such as "$5". It returns -1 for every negative number.
func (r *Reader) readLength(kind byte, limit int64, invalid ProtocolError) (int, error) {
	first, err := r.in.ReadByte()
	if err != nil {
		return 0, err
	}
	if first != kind {
		return 0, ProtocolError(fmt.Sprintf("expected '%c', got '%c'", kind, first))
	}
	line, err := r.readLine(maxHeader, invalid)
	if err != nil {
		return 0, err
	}
	digits, ok := bytes.CutSuffix(line, []byte("\r\n"))
	n, isInt := ParseInt(string(digits))
	if !ok || !isInt || n > limit {
		return 0, invalid
	}
	return int(max(n, -1)), nil
}

// readLine returns the bytes up to and including the next LF. They are valid until the next read.
func (r *Reader) readLine(limit int, tooLong ProtocolError) ([]byte, error) {
	var start []byte
	for {
		part, err := r.in.ReadSlice('\n')
		switch {
		case len(start)+len(part) > limit:
			return nil, tooLong
		case errors.Is(err, bufio.ErrBufferFull):
			start = append(start, part...)
		case err != nil:
			return nil, err
		case start == nil:
			return part, nil
		default:
			return append(start, part...), nil
		}
	}
}

func (r *Reader) readArgument(n int) error {
	var arg strings.Builder
	arg.Grow(n)
	for arg.Len() < n {
		part, err := r.in.Peek(min(n-arg.Len(), r.in.Size()))
		if err != nil {
			return err
		}
		arg.Write(part)
		_, _ = r.in.Discard(len(part)) // cannot fail after Peek
	}
	r.args = append(r.args, arg.String())
	return nil
}

// readEnd reads the CR and LF after a bulk string.
func (r *Reader) readEnd() error {
	end, err := r.in.Peek(2)
	if err != nil {
		return err
	}
	if string(end) != "\r\n" {
		return ProtocolError("a bulk string is longer than its declared length")
	}
	_, _ = r.in.Discard(2) // cannot fail after Peek
	return nil
}

func (r *Reader) readInline(room int) error {
	line, err := r.readLine(room, "too big inline request")
	if err != nil {
		return err
	}
	for rest := string(line); ; {
		if rest = strings.TrimLeft(rest, blanks); rest == "" {
			return nil
		}
		var word string
		if word, rest, err = cutWord(rest); err != nil {
			return err
		}
		if room -= len(word) + ArgumentCost; room < 0 {
			return ErrTooLarge
		}
		r.args = append(r.args, word)
	}
}

const blanks = " \t\r\n"

// cutWord returns the first word of an inline command. A word may end with a quoted string.
func cutWord(s string) (word, rest string, err error) {
	i := strings.IndexAny(s, blanks+`"'`) // always matches, because the line ends with LF
	quote := s[i]
	if quote != '"' && quote != '\'' {
		return strings.Clone(s[:i]), s[i:], nil
	}
	text := []byte(s[:i])
	for rest = s[i+1:]; len(rest) > 1; {
		if rest[0] == quote {
			if strings.IndexByte(blanks, rest[1]) < 0 {
				break
			}
			return string(text), rest[1:], nil
		}
		c, size := unescape(rest, quote)
		text, rest = append(text, c), rest[size:]
	}
	return "", "", ProtocolError("unbalanced quotes in request")
}

// unescape decodes the first byte or escape sequence of s, which is inside a quoted string. It returns the
// decoded byte and the number of bytes consumed. s must be at least two bytes long.
func unescape(s string, quote byte) (c byte, size int) {
	if s[0] != '\\' || quote == '\'' && s[1] != '\'' {
		return s[0], 1
	}
	if s[1] == 'x' && len(s) >= 4 {
		if n, err := strconv.ParseUint(s[2:4], 16, 8); err == nil {
			return byte(n), 4
		}
	}
	if i := strings.IndexByte("nrtba", s[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return s[1], 2
}

// ParseInt parses a decimal number as Redis does: without a plus sign and without leading zeros.
func ParseInt(s string) (n int64, ok bool) {
	digits := strings.TrimPrefix(s, "-")
	if digits == "" || digits[0] == '+' || digits[0] == '0' && s != "0" {
		return 0, false
	}
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil
}
