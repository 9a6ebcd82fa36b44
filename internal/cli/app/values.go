package app

import (
	"cmp"
	"encoding/base64"
	"unicode/utf8"

	"coordd.dev/internal/display"
)

// BytesJSON represents bytes in JSON: as a string if they are valid UTF-8, and as base64 otherwise.
type BytesJSON struct {
	Text   *string `json:"value,omitempty"`
	Base64 string  `json:"base64,omitempty"`
}

// NewBytesJSON converts b to its JSON representation.
func NewBytesJSON(b []byte) BytesJSON {
	if utf8.Valid(b) {
		return BytesJSON{Text: new(string(b))}
	}
	return BytesJSON{Base64: base64.StdEncoding.EncodeToString(b)}
}

// String returns the value in human-readable form.
func (b BytesJSON) String() string {
	if b.Text != nil {
		return *b.Text
	}
	return "base64 " + b.Base64
}

// KeyText formats a map key for display.
func (a *App) KeyText(key []byte) string {
	if len(key) == 0 {
		return display.QuoteFull("")
	}
	return a.ShortenText(string(key))
}

// DeadLetterJSON describes where a dead letter came from and why it failed.
type DeadLetterJSON struct {
	Channel  string `json:"channel"` // the source channel
	Attempts int64  `json:"attempts"`
	Reason   string `json:"reason"`
}

// ReasonText formats a dead letter's failure reason as one line, sanitized for terminal output.
func ReasonText(reason string) string { return cmp.Or(display.OneLine(reason), "no reason was given") }
