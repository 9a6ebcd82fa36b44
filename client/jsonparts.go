package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"strconv"
)

// This file compares a JSON document with what remains of it after decoding.

var errMarshalerPanicked = errors.New("a marshaler panicked")

// recoverMarshaler turns a panic into an error. The client's checks call the user's marshalers with
// input that the program itself might never pass to them.
func recoverMarshaler(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: %v", errMarshalerPanicked, p)
	}
}

// decodeCopy decodes a copy of data, because an UnmarshalJSON method might modify its argument.
func decodeCopy[T any](data []byte) (v T, err error) {
	defer recoverMarshaler(&err)
	err = json.Unmarshal(bytes.Clone(data), &v)
	return v, err
}

// reencode decodes data into a T and encodes the result.
func reencode[T any](data []byte) (v T, encoded []byte, err error) {
	defer recoverMarshaler(&err)
	if v, err = decodeCopy[T](data); err == nil {
		encoded, err = json.Marshal(v)
	}
	return v, encoded, err
}

// A jsonPart is a value at any depth of a JSON document.
type jsonPart struct {
	parent, step string     // the path, such as $["Steps"] and [2]
	token        json.Token // a scalar, or the opening delimiter of an array or object
	hasChildren  bool
	start, end   int // byte offsets in the document; end is set only for a part without children
}

// jsonParts yields the parts of a valid document, parents first. Unlike decoding into an any, it
// preserves duplicate keys and exact numbers. Paths include array indexes only if ordered is set.
func jsonParts(data []byte, ordered bool) iter.Seq[jsonPart] {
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
				step := "[]"
				if delim == '{' {
					step = fmt.Sprintf("[%q]", next())
				} else if ordered {
					step = fmt.Sprintf("[%d]", i)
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
