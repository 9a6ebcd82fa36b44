package input_test

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"pgregory.net/rapid"

	"coordd.dev/internal/platform/input"
)

func utf16Of(s string, bigEndian bool) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		if bigEndian {
			u = u<<8 | u>>8
		}
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

func TestText(t *testing.T) {
	const text = "größe 😀\r\n"
	for saved, want := range map[string]string{
		text: text, "\ufeff" + text: text, utf16Of("\ufeff"+text, false): text, utf16Of("\ufeff"+text, true): text,
		"": "", "\xef": "\xef", "\xffa\xfe": "\xffa\xfe", "\ufeffa\xe9": "a\xe9",
	} {
		if got, err := input.Text([]byte(saved)); err != nil || string(got) != want {
			t.Errorf("%q is read as %q, %v", saved, got, err)
		}
	}
	if _, err := input.Text([]byte(utf16Of(text, false))); err == nil || !strings.Contains(err.Error(), "UTF-16") {
		t.Errorf("UTF-16 without a mark: %v", err)
	}
}

func TestShortLineInAPipeIsNotDelayed(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go io.WriteString(w, "a\n") //nolint:errcheck // the reader notices
	if n, err := input.NewReader(r).Read(make([]byte, 9)); n != 2 {
		t.Errorf("read %d bytes, %v", n, err)
	}
}

func TestList(t *testing.T) {
	for _, typed := range []string{"a:1,b:2", "a:1,b:2,", " a:1, b:2\r\n", "a:1 b:2", ",a:1,,\nb:2"} {
		if got := fmt.Sprint(input.List(typed)); got != "[a:1 b:2]" {
			t.Errorf("%q is %s", typed, got)
		}
	}
}

func TestDurations(t *testing.T) {
	for typed, want := range map[string]time.Duration{
		"0": 0, "1m30s": 90 * time.Second, "5min": 5 * time.Minute, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "2 Hours": 2 * time.Hour,
		" 1h 30 min ": 90 * time.Minute, "1w": 7 * input.Day, "10S": 10 * time.Second, "3660d": 3660 * input.Day, "1d250ms": input.Day + time.Second/4,
	} {
		if got, err := input.ParseDuration(typed); got != want || err != nil {
			t.Errorf("%q is %v, %v", typed, got, err)
		}
	}
	for typed, want := range map[string]string{
		"": "not a duration", "30": "not a duration", "d": "not a duration", "1h30": "not a duration", "1,5s": "not a duration", "1month": "not a duration",
		"5M": "minutes or months", "-1s": "negative", "-1d": "negative", "999999d": "292 years", "100000d100000d": "292 years",
	} {
		if got, err := input.ParseDuration(typed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %v, %v; want an error with %q", typed, got, err, want)
		}
	}
}

func TestJSONAsPeopleWriteIt(t *testing.T) {
	const clean = `{"url": "http://a/*#*/,]", "join": ["a\"", "b"]}`
	var want any
	if err := json.Unmarshal([]byte(clean), &want); err != nil {
		t.Fatal(err)
	}
	for _, saved := range []string{
		clean, "\ufeff" + clean, utf16Of("\ufeff"+clean, false), "# gr\xf6\xdfe\r\n" + clean + " // the \"end",
		`{/* "a": 1,` + "\n" + `*/"url": "http://a/*#*/,]", # why` + "\n" + `"join": ["a\"", "b",], /**/ }`,
	} {
		var got any
		d, err := input.ParseJSON([]byte(saved))
		if err == nil {
			err = d.Decode(&got)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is %v, %v", saved, got, err)
		}
	}
}

func TestJSONErrorsNameTheLine(t *testing.T) {
	for saved, want := range map[string]string{
		" \n// nothing":                      "line 1: the file is empty",
		"{\n\"a\": 1\n\"b\": 2\n}":           "line 3: invalid character",
		"/* one\ntwo */ {\n\"a\": x\n\n}":    "line 3: invalid character",
		"{\n\"a\": \"open\n}":                "line 2: invalid character",
		"{\n\"a\": 1,\n\n":                   "line 2: unexpected end of file",
		"{}\n\n{}":                           "line 3: unexpected data",
		"{}\n}":                              "line 2: unexpected data",
		"{\n/* open\n}":                      "line 2: unterminated /* comment",
		"[,]":                                "line 1: invalid character",
		"{\n\"a\": 1,\n\"A\": {\"a\": 2}\n}": `line 3: duplicate key "A", also on line 2`,
		"{\n\"a\": \"\xe9\"}":                "line 2: the file is not UTF-8",
	} {
		if _, err := input.ParseJSON([]byte(saved)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %s", saved, err, want)
		}
	}
}

// Standard JSON keeps its meaning, and all other text gets an answer too.
func TestAnyTextAsJSON(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"{", "}", "[", "]", ",", ":", `"`, `"a"`, `\`, "/", "*", "#", "\n", "1", "null"})
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(strings.Join(rapid.SliceOfN(pieces, 0, 9).Draw(t, "text"), ""))
		d, err := input.ParseJSON(text)
		var got, want json.RawMessage
		if json.Unmarshal(text, &want) == nil && (err != nil || d.Decode(&got) != nil || string(got) != string(want)) {
			t.Fatalf("%s is %s, %v", text, got, err)
		}
	})
}

func TestEditDistance(t *testing.T) {
	for pair, want := range map[[2]string]int{{"", "abc"}: 3, {"abc", ""}: 3, {"kitten", "sitting"}: 3, {"ab", "ba"}: 1, {"ß", "ss"}: 2} {
		if got := input.EditDistance(pair[0], pair[1]); got != want {
			t.Errorf("%q: %d, want %d", pair, got, want)
		}
	}
}
