package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"math/big"
	"strconv"
)

// This file compares a JSON document with what remains of it after decoding.

// A jsonPart is a value at any depth of a JSON document.
type jsonPart struct {
	parent, step string     // the path, such as $["Steps"] and [2]
	token        json.Token // a scalar, or the opening delimiter of an array or object
	hasChildren  bool
	start, end   int // byte offsets in the document; end is set only for a part without children
}

// jsonParts yields the parts of a valid document, parents first. Unlike decoding into an any, it
// preserves duplicate keys and exact numbers.
func jsonParts(data []byte) iter.Seq[jsonPart] {
	return func(yield func(jsonPart) bool) {
		d := json.NewDecoder(bytes.NewReader(data))
		d.UseNumber()
		next := func() json.Token {
			token, _ := d.Token() // the document is valid
			return token
		}
		var visit func(parent, step string) bool
		visit = func(parent, step string) bool {
			p := jsonPart{parent: parent, step: step, start: len(data) - len(bytes.TrimLeft(data[d.InputOffset():], " \t\r\n,:"))}
			p.token = next()
			delim, isContainer := p.token.(json.Delim)
			if p.hasChildren = isContainer && d.More(); p.hasChildren && !yield(p) {
				return false
			}
			for i, path := 0, p.path(); isContainer && d.More(); i++ {
				step := fmt.Sprintf("[%d]", i)
				if delim == '{' {
					step = fmt.Sprintf("[%q]", next())
				}
				if !visit(path, step) {
					return false
				}
			}
			if isContainer {
				next()
			}
			p.end = int(d.InputOffset())
			return p.hasChildren || yield(p)
		}
		visit("", "$")
	}
}

func (p jsonPart) path() string { return p.parent + p.step }

// isEmpty reports whether p is null, [] or {}.
func (p jsonPart) isEmpty() bool {
	_, isContainer := p.token.(json.Delim)
	return p.token == nil || isContainer && !p.hasChildren
}

// number returns the exact value of a number, quoted or not, in a canonical form. It returns "" for
// any other part.
func (p jsonPart) number() string {
	text := fmt.Sprint(p.token)
	if _, err := strconv.ParseFloat(text, 64); err != nil { // also rules out huge exponents
		return ""
	}
	if r, ok := new(big.Rat).SetString(text); ok {
		return r.RatString()
	}
	return ""
}
