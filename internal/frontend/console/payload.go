package console

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A payload is the content of a job or a dead letter.
type payload struct {
	Hidden bool // the user lacks the permission to read it
	Binary bool
	Size   string // empty if it is unknown

	content []byte
}

// newPayload returns the payload for an element from the API, which is nil if it is hidden.
func newPayload(element []byte) payload {
	if element == nil {
		return payload{Hidden: true}
	}
	p := payload{Size: byteSize(int64(len(element))), content: element}
	if !utf8.Valid(element) || bytes.ContainsFunc(element, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		p.Binary, p.Size = true, p.Size+", binary"
	}
	return p
}

// Preview returns the beginning of the content, on one line.
func (p payload) Preview() string {
	const binaryBytes = 16
	switch {
	case !p.Binary:
		return shorten(strings.Join(strings.Fields(string(p.content)), " "))
	case len(p.content) > binaryBytes:
		return fmt.Sprintf("% x …", p.content[:binaryBytes])
	}
	return fmt.Sprintf("% x", p.content)
}

// Full returns the whole content as text, or as a hex dump if it is binary.
func (p payload) Full() string {
	if p.Binary {
		return hex.Dump(p.content)
	}
	return string(p.content)
}
