package input

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Document is a hand-written JSON file. It may contain line comments (// or #), block comments (/* */),
// and a trailing comma in an object or array.
type Document struct {
	Root *Node

	text     []byte // standard JSON; each value keeps its original offset
	newlines []int  // offsets of the newlines in text
}

// A Node records the position of a value in a [Document].
type Node struct {
	Key      string // empty unless the value is an object member
	Line     int    // 1-based; for an object member, the line of its key
	Children []*Node
}

// Member returns the member that encoding/json would use for key. If there is none, it returns an empty
// node on the same line as n.
func (n *Node) Member(key string) *Node {
	for _, c := range n.Children {
		if strings.EqualFold(c.Key, key) {
			return c
		}
	}
	return &Node{Line: n.Line}
}

// ParseJSON parses a file that contains one JSON value, after converting it with [Text]. It rejects the ambiguous
// input that encoding/json tolerates: duplicate keys, invalid UTF-8 and an extra closing bracket. Errors include the
// line number.
func ParseJSON(data []byte) (*Document, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	d := &Document{text: text}
	for i, c := range text {
		if c == '\n' {
			d.newlines = append(d.newlines, i)
		}
	}
	if err := d.standardize(); err != nil {
		return nil, err
	}
	if err := d.Decode(new(json.RawMessage)); err != nil {
		return nil, err
	}
	tokens := json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	if d.Root, err = d.readValue(tokens); err != nil {
		return nil, err
	}
	if rest := bytes.TrimSpace(text[tokens.InputOffset():]); len(rest) > 0 {
		return nil, d.errorf(bytes.LastIndex(text, rest), "unexpected data after the end of the object; remove it, or the bracket that ends the object too early")
	}
	return d, nil
}

// Decode stores the document's value in v. A number decoded into an interface value becomes a
// [json.Number]. Errors include the line number.
func (d *Document) Decode(v any) error {
	in := json.NewDecoder(bytes.NewReader(d.text))
	in.UseNumber()
	err := in.Decode(v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return d.errorf(int(syntax.Offset)-1, "%w", err)
	}
	switch wrong, isWrong := errors.AsType[*json.UnmarshalTypeError](err); {
	case isWrong && wrong.Field != "":
		return d.errorf(int(wrong.Offset)-1, "%s cannot be a JSON %s", wrong.Field, wrong.Value)
	case isWrong:
		return d.errorf(int(wrong.Offset)-1, "the file must contain an object, not a JSON %s", wrong.Value)
	case errors.Is(err, io.EOF):
		return d.errorf(0, "the file is empty")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return d.errorf(len(bytes.TrimRight(d.text, " \t\r\n")), "unexpected end of file")
	}
	return err
}

// standardize replaces comments and trailing commas with spaces.
func (d *Document) standardize() error {
	text, last, beforeLast := d.text, -1, -1 // offsets of the last two bytes that are neither space nor comment
	for i := 0; i < len(text); i++ {
		length, err := commentLength(text[i:])
		if err != nil {
			return d.errorf(i, "%w", err)
		}
		for k := range length {
			text[i+k] = ' '
		}
		switch text[i] {
		case ' ', '\t', '\r', '\n':
			continue
		case '"':
			start := i
			if i = d.endOfString(start); !utf8.Valid(text[start:i]) {
				return d.errorf(start, "the file is not UTF-8; save it in that encoding")
			}
		case '}', ']':
			if beforeLast >= 0 && text[last] == ',' && text[beforeLast] != '{' && text[beforeLast] != '[' {
				text[last] = ' '
			}
		}
		last, beforeLast = i, last
	}
	return nil
}

// commentLength returns the length of the comment at the start of text, or 0 if there is none.
func commentLength(text []byte) (int, error) {
	switch {
	case text[0] == '#', bytes.HasPrefix(text, []byte("//")):
		if end := bytes.IndexAny(text, "\r\n"); end >= 0 {
			return end, nil
		}
		return len(text), nil
	case bytes.HasPrefix(text, []byte("/*")):
		if end := bytes.Index(text[2:], []byte("*/")); end >= 0 {
			return end + 4, nil
		}
		return 0, errors.New("unterminated /* comment")
	}
	return 0, nil
}

// endOfString returns the offset of the last byte of the string that begins at start.
func (d *Document) endOfString(start int) int {
	end := start + 1
	for ; end < len(d.text) && d.text[end] != '"' && d.text[end] != '\n'; end++ {
		if d.text[end] == '\\' {
			end++
		}
	}
	return min(end, len(d.text)-1)
}

// readValue reads the next value from in, which must contain valid JSON. It fails if an object has a duplicate key.
func (d *Document) readValue(in *json.Decoder) (*Node, error) {
	first, _ := in.Token()
	n := &Node{Line: d.line(int(in.InputOffset()) - 1)}
	if _, nested := first.(json.Delim); !nested {
		return n, nil
	}
	lines := make(map[string]int) // line of each key, case-folded as in encoding/json
	for in.More() {
		var key string
		var line int
		if first == json.Delim('{') {
			token, _ := in.Token()
			key, _ = token.(string)
			line = d.line(int(in.InputOffset()) - 1)
			folded := strings.ToLower(strings.ToUpper(key))
			if earlier, ok := lines[folded]; ok {
				return nil, fmt.Errorf("line %d: duplicate key %q, also on line %d; remove one of them", line, key, earlier)
			}
			lines[folded] = line
		}
		child, err := d.readValue(in)
		if err != nil {
			return nil, err
		}
		child.Key, child.Line = key, cmp.Or(line, child.Line)
		n.Children = append(n.Children, child)
	}
	_, _ = in.Token() // the closing bracket
	return n, nil
}

// line returns the line of the byte at an offset.
func (d *Document) line(offset int) int {
	before, _ := slices.BinarySearch(d.newlines, offset)
	return before + 1
}

func (d *Document) errorf(offset int, format string, args ...any) error {
	return fmt.Errorf("line %d: %w", d.line(offset), fmt.Errorf(format, args...))
}
