package data

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// A rawCodec passes bytes through unchanged, but reports the name of the codec that encoded them.
type rawCodec struct {
	client.Codec
	name string
}

func (n rawCodec) Name() string { return n.name }

func newRawCodec(name string) client.Codec { return rawCodec{client.Raw(), name} }

const codecHelp = "`name` of the codec that the values use, such as json (the Go client's default); coordctl passes the bytes through unchanged, but rejects invalid JSON"

// Hints for values that are not valid JSON.
const (
	jsonValueHint = `a JSON string needs double quotes, as in '"text"'`
	jsonLinesHint = "each line must be a complete JSON value: use jq -c for JSON, or jq -R . for plain text"
)

// isPythonJSON reports whether value is valid JSON apart from the non-standard numbers that Python writes. The
// Python client can decode such a value.
func isPythonJSON(value []byte) bool {
	finite := strings.NewReplacer("NaN", " 0 ", "-Infinity", " 0 ", "Infinity", " 0 ").Replace(string(value))
	return json.Valid([]byte(finite))
}

// encodingProblem explains why clients could not decode value, or returns "". Only the JSON codec is
// checked.
func encodingProblem(codec string, value []byte) string {
	switch {
	case codec != client.JSON().Name():
		return ""
	case !utf8.Valid(value):
		return "it is not UTF-8"
	case json.Valid(value), isPythonJSON(value):
		return ""
	case len(bytes.TrimSpace(value)) == 0:
		return "it is blank"
	case bytes.HasPrefix(value, []byte("\uFEFF")):
		return "it starts with a byte order mark"
	}
	return display.Sanitize(json.Unmarshal(value, new(json.RawMessage)).Error())
}

// checkEncoding returns a failure if clients could not decode value. The failure's message refers to the value by the
// given subject.
func checkEncoding(action, codec, subject string, value []byte, hint string) error {
	problem := encodingProblem(codec, value)
	if problem == "" {
		return nil
	}
	return &app.Failure{Action: action, Reason: subject + " is not valid JSON: " + problem, Hint: hint, Code: app.ExitRefused}
}
