package protocol

import (
	"strconv"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/query"
)

// The functions of this file read the encoded descriptions of all sessions for one answer. They do not
// allocate, which DecodeWho would do a million times.

// Numbers of fields: of a Who, and of an entry of its metadata.
const (
	fieldName, fieldMetadata, fieldPrincipal = 1, 2, 3
	fieldKey, fieldValue                     = 1, 2
)

// cutField returns the first field of a message, and the others. number is 0 unless the field is a text
// or a message, as all known fields of a Who are.
func cutField(message string) (number byte, value, rest string) {
	const typeBits, bytesType, more = 3, 2, 0x80
	if len(message) < 2 || message[0]&(more|(1<<typeBits-1)) != bytesType {
		return 0, "", ""
	}
	size, start := int(message[1]), 2
	if size >= more && len(message) > 2 { // a Who is short enough for lengths of two bytes
		size, start = size-more+int(message[2])<<7, 3
	}
	if start+size > len(message) {
		return 0, "", ""
	}
	return message[0] >> typeBits, message[start : start+size], message[start+size:]
}

// cutText returns the first text of an encoded Who, and the rest. The key of its name and its principal is "".
func cutText(who string) (key, value, rest string) {
	number, field, rest := cutField(who)
	if number == fieldName || number == fieldPrincipal {
		return "", field, rest
	}
	for number == fieldMetadata && field != "" {
		var n byte
		var text string
		switch n, text, field = cutField(field); n {
		case fieldKey:
			key = text
		case fieldValue:
			value = text
		}
	}
	return key, value, rest
}

// ProcessOf returns the process that an encoded Who names, or the zero Process if it lacks the host or
// the pid. The clients for Python and TypeScript add a random "client" to these.
func ProcessOf(who string) (p query.Process) {
	for who != "" {
		var key, value string
		switch key, value, who = cutText(who); key {
		case "host":
			p.Host = value
		case "pid":
			p.PID = value
		case "client":
			p.Client = value
		}
	}
	if p.Host == "" || p.PID == "" {
		return query.Process{}
	}
	return p
}

// PrincipalOf returns the principal in an encoded Who, or "".
func PrincipalOf(who string) string {
	for who != "" {
		number, value, rest := cutField(who)
		if number == fieldPrincipal {
			return value
		}
		who = rest
	}
	return ""
}

// SessionMatcher returns a function that reports whether text is a part of a session's id in 16
// hexadecimal digits, or of a text in its encoded Who other than a key. It returns nil for
// an empty text, which all sessions match.
func SessionMatcher(text string) func(id core.SessionID, who string) bool {
	if text == "" {
		return nil
	}
	part := query.NewSubstring(text)
	digits, err := strconv.ParseUint(text, 16, 64)
	bits, isHex := 4*len(text), err == nil
	return func(id core.SessionID, who string) bool {
		for shift := 0; isHex && shift+bits <= 64; shift += 4 {
			if uint64(id)<<shift>>(64-bits) == digits {
				return true
			}
		}
		if !part.In(who) { // most do not have it anywhere
			return false
		}
		for who != "" {
			var value string
			if _, value, who = cutText(who); part.In(value) {
				return true
			}
		}
		return false
	}
}
