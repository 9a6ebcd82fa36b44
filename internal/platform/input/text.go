package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	stdunicode "unicode"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns a reader that yields r's text as UTF-8. It strips a byte order mark, and decodes
// UTF-16 if the mark indicates that encoding. Other input passes through unchanged. NewReader blocks until
// it can read the first byte of r.
func NewReader(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	// Skip the transformer if the input cannot start with a byte order mark. The transformer waits for three bytes,
	// which would delay a short first line from a pipe.
	if first, err := in.Peek(1); err == nil && first[0] < 0xef {
		return in
	}
	return transform.NewReader(in, unicode.BOMOverride(transform.Nop))
}

// Text converts a file's content as [NewReader] does. It rejects UTF-16 without a byte order mark.
func Text(data []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(data)))
	if err == nil && len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
		return nil, errors.New("line 1: the file contains NUL bytes and may be UTF-16 without a byte order mark; save it as UTF-8")
	}
	return text, err
}

// MaxFileSize is the size limit of a file that a flag or setting names, in bytes. It is far above the size of any
// bundle of CA certificates, and protects against a wrong path, such as that of a device or a disk image.
const MaxFileSize = 8 << 20

// ReadAll reads an open file, which may be a pipe. It fails as soon as it has read more than [MaxFileSize].
func ReadAll(f *os.File) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, MaxFileSize+1))
	if len(data) > MaxFileSize {
		return nil, fmt.Errorf("%s is larger than the allowed %d MiB", f.Name(), MaxFileSize>>20)
	}
	return data, err
}

// ReadFile reads a file with [ReadAll] and converts it with [Text]. Errors include the file name.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := ReadAll(f)
	if err != nil {
		return nil, err
	}
	if data, err = Text(data); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// List splits a list of words, such as addresses, at commas and white space. It leaves out empty items.
func List(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || stdunicode.IsSpace(r) })
}
