package resp

import "strconv"

// maxReusedBuffer is the size of the largest buffer that a Writer reuses.
const maxReusedBuffer = 32 << 10

// A Writer collects replies in memory. The zero value writes RESP2.
type Writer struct {
	RESP3 bool
	buf   []byte
}

// Bytes returns the replies since the last Reset.
func (w *Writer) Bytes() []byte { return w.buf }

// Reset discards the buffered replies.
func (w *Writer) Reset() {
	if w.buf = w.buf[:0]; cap(w.buf) > maxReusedBuffer {
		w.buf = nil
	}
}

// Status writes a simple string, such as OK. Control characters become spaces.
func (w *Writer) Status(s string) { w.line('+', s) }

// Error writes an error, which begins with its code, such as ERR. Control characters become spaces.
func (w *Writer) Error(s string) { w.line('-', s) }

// Int writes an integer.
func (w *Writer) Int(n int64) { w.number(':', n) }

// Bulk writes a binary-safe string.
func (w *Writer) Bulk(s string) { w.sized('$', s) }

// Text writes a human-readable string. With RESP3, redis-cli prints it without quotes.
func (w *Writer) Text(s string) {
	if w.RESP3 {
		w.sized('=', "txt:"+s)
	} else {
		w.Bulk(s)
	}
}

// Nil writes a null value.
func (w *Writer) Nil() {
	if w.RESP3 {
		w.line('_', "")
	} else {
		w.number('$', -1)
	}
}

// NilArray writes a null array.
func (w *Writer) NilArray() {
	if w.RESP3 {
		w.Nil()
	} else {
		w.Array(-1)
	}
}

// Array begins an array. The next n replies are its elements.
func (w *Writer) Array(n int) { w.number('*', int64(n)) }

// Set begins a set of n elements, which is an array in RESP2.
func (w *Writer) Set(n int) { w.aggregate('~', n, n) }

// Push begins an out-of-band message of n elements, which is an array in RESP2.
func (w *Writer) Push(n int) { w.aggregate('>', n, n) }

// Map begins a map of n keys, each followed by its value. It is an array in RESP2.
func (w *Writer) Map(n int) { w.aggregate('%', n, 2*n) }

func (w *Writer) aggregate(kind byte, n, elements int) {
	if w.RESP3 {
		w.number(kind, int64(n))
	} else {
		w.Array(elements)
	}
}

func (w *Writer) number(kind byte, n int64) {
	w.buf = append(strconv.AppendInt(append(w.buf, kind), n, 10), "\r\n"...)
}

func (w *Writer) sized(kind byte, s string) {
	w.number(kind, int64(len(s)))
	w.buf = append(append(w.buf, s...), "\r\n"...)
}

func (w *Writer) line(kind byte, s string) {
	w.buf = append(w.buf, kind)
	for i := range len(s) {
		w.buf = append(w.buf, max(s[i], ' '))
	}
	w.buf = append(w.buf, "\r\n"...)
}
