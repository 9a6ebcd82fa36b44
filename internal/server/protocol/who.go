package protocol

import (
	"strconv"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/query"
)

// A single request can scan the encoded client descriptions (coordv1.Who) of all sessions. Calling
// DecodeWho on each one could take a million allocations, so the functions in this file read the
// encoded form directly.

// Field numbers in Who and in its metadata map entries.
const (
	fieldName, fieldMetadata, fieldPrincipal = 1, 2, 3
	fieldKey, fieldValue                     = 1, 2
)

// cutField splits an encoded message into its first field and the rest. It supports only
// length-delimited fields, because all known fields of a Who have that type. For any other field, it
// returns zero values.
func cutField(message string) (number byte, value, rest string) {
	const typeBits, bytesType, more = 3, 2, 0x80
	if len(message) < 2 || message[0]&(more|(1<<typeBits-1)) != bytesType {
		return 0, "", ""
	}
	size, start := int(message[1]), 2
	if size >= more && len(message) > 2 { // a Who is small enough that its length prefixes take at most two bytes
		size, start = size-more+int(message[2])<<7, 3
	}
	if start+size > len(message) {
		return 0, "", ""
	}
	return message[0] >> typeBits, message[start : start+size], message[start+size:]
}

// cutText returns the first string in an encoded Who, and the rest of the message. If the string is a metadata value,
// cutText also returns its key. For the name and the principal, the key is "".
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

// ProcessOf returns the process described by an encoded Who, or the zero Process if the host or pid is
// missing. The Python and TypeScript clients also set a random "client" value.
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

// SessionMatcher returns a function that reports whether a session matches text. A session matches if
// text is a substring of its id, written as 16 hexadecimal digits, or of any string in its encoded Who
// except the metadata keys. For an empty text, which matches all sessions, SessionMatcher returns nil.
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
		if !part.In(who) { // fast path: most sessions do not contain the text at all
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
