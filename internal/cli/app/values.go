package app

import (
	"encoding/base64"
	"unicode/utf8"

	"coordd.dev/internal/humanize"
)

// BytesJSON is a value in JSON: a string if it is UTF-8, otherwise base64.
type BytesJSON struct {
	Text   *string `json:"value,omitempty"`
	Base64 string  `json:"base64,omitempty"`
}

// NewBytesJSON returns the form of b for JSON.
func NewBytesJSON(b []byte) BytesJSON {
	if utf8.Valid(b) {
		return BytesJSON{Text: new(string(b))}
	}
	return BytesJSON{Base64: base64.StdEncoding.EncodeToString(b)}
}

// String returns the value for people.
func (b BytesJSON) String() string {
	if b.Text != nil {
		return *b.Text
	}
	return "base64 " + b.Base64
}

// KeyText returns a key of a map for people.
func (a *App) KeyText(key []byte) string {
	if len(key) == 0 {
		return humanize.QuoteFull("")
	}
	return a.ShortenText(string(key))
}

// DeadLetterJSON says where and why an element was given up.
type DeadLetterJSON struct {
	Channel  string `json:"channel"` // that gave the element up
	Attempts int64  `json:"attempts"`
	Reason   string `json:"reason"`
}

// ReasonText returns why the last attempt at a dead letter failed, in a form that cannot act on the terminal.
func ReasonText(reason string) string {
	if reason == "" {
		return "no reason was given"
	}
	return humanize.Sanitize(reason)
}

// IsAre returns the verb for a subject that counts n things.
func IsAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}
