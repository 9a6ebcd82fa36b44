package resp

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// readAll returns each command and each error up to the one that ends the input.
func readAll(in io.Reader, limit int) (all []string) {
	for r := NewReader(in); ; {
		args, err := r.Read(limit)
		switch {
		case err == nil:
			all = append(all, fmt.Sprintf("%q", args))
		case errors.Is(err, ErrTooLarge):
			all = append(all, "too large")
		default:
			return append(all, err.Error())
		}
	}
}

const testLimit = 100

var readerCases = []struct{ input, want string }{
	{"*1\r\n$4\r\nPING\r\n*2\r\n$4\r\nECHO\r\n$0\r\n\r\n", `["PING"]; ["ECHO" ""]; EOF`},
	{"*1\r\n$4\r\n\r\n\x00\xff\r\n", `["\r\n\x00\xff"]; EOF`},
	{"*0\r\n*-1\r\n\r\n  \nPING\n", `["PING"]; EOF`},
	{"*2\r\n$4\r\nECHO\r\n$2\r\nh", "EOF"},
	{"PING", "EOF"},

	{"SET  k\tv \r\n", `["SET" "k" "v"]; EOF`},
	{`a"b c" "\x41\n\"\q\xZ" '\'\n' ""` + "\n", `["ab c" "A\n\"qxZ" "'\\n" ""]; EOF`},
	{"\"a\n", "Protocol error: unbalanced quotes in request"},
	{"\"a\\\n", "Protocol error: unbalanced quotes in request"},
	{"'a'b\n", "Protocol error: unbalanced quotes in request"},

	{"*1\r\n$84\r\n" + strings.Repeat("x", 84) + "\r\n", `["` + strings.Repeat("x", 84) + `"]; EOF`},
	{"*1\r\n$85\r\n" + strings.Repeat("x", 85) + "\r\nPING\r\n", `too large; ["PING"]; EOF`},
	{"*7\r\n" + strings.Repeat("$0\r\n\r\n", 7) + "PING\r\n", `too large; ["PING"]; EOF`},
	{"a a a a a a\nPING\n", `too large; ["PING"]; EOF`},
	{strings.Repeat("x", 101) + "\n", "Protocol error: too big inline request"},
	{"*2147483647\r\n$536870912\r\nx", "EOF"},

	{"*2147483648\r\n", "Protocol error: invalid multibulk length"},
	{"*x\r\n", "Protocol error: invalid multibulk length"},
	{"*1\n", "Protocol error: invalid multibulk length"},
	{"*1\r\n:1\r\n", "Protocol error: expected '$', got ':'"},
	{"*1\r\n$-2\r\n", "Protocol error: invalid bulk length"},
	{"*1\r\n$01\r\nx\r\n", "Protocol error: invalid bulk length"},
	{"*1\r\n$9223372036854775807\r\nx", "Protocol error: invalid bulk length"},
	{"*1\r\n$1\r\nxy\r\n", "Protocol error: a bulk string is longer than its declared length"},
}

func TestReader(t *testing.T) {
	for _, c := range readerCases {
		if got := strings.Join(readAll(strings.NewReader(c.input), testLimit), "; "); got != c.want {
			t.Errorf("%q:\n got %s\nwant %s", c.input, got, c.want)
		}
	}
}

func TestArgumentsLongerThanTheBuffer(t *testing.T) {
	long := strings.Repeat("0123456789", 1_000)
	want := []string{fmt.Sprintf("[%q]", long), fmt.Sprintf("[%q]", long), "EOF"}
	if got := readAll(strings.NewReader("*1\r\n$10000\r\n"+long+"\r\n"+long+"\r\n"), 20_000); !slices.Equal(got, want) {
		t.Errorf("got %.50q", got)
	}
}

func TestParseInt(t *testing.T) {
	for s, want := range map[string]int64{"0": 0, "-1": -1, "10": 10, "9223372036854775807": 1<<63 - 1} {
		if got, ok := ParseInt(s); !ok || got != want {
			t.Errorf("ParseInt(%q) = %d, %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "-", "-0", "+1", "01", " 1", "1.0", "1_0", "--1", "9223372036854775808"} {
		if got, ok := ParseInt(s); ok {
			t.Errorf("ParseInt(%q) = %d", s, got)
		}
	}
}

// Whatever the input is, the result does not depend on how it is divided, each command keeps the limit, and reading
// its encoding gives the same command.
func FuzzReader(f *testing.F) {
	for _, c := range readerCases {
		f.Add(c.input)
	}
	f.Fuzz(func(t *testing.T, input string) {
		whole := readAll(strings.NewReader(input), testLimit)
		if divided := readAll(iotest.OneByteReader(strings.NewReader(input)), testLimit); !slices.Equal(whole, divided) {
			t.Fatalf("at once: %q; byte by byte: %q", whole, divided)
		}
		r := NewReader(strings.NewReader(input))
		for args, err := r.Read(testLimit); err == nil; args, err = r.Read(testLimit) {
			var w Writer
			w.Array(len(args))
			size := 0
			for _, arg := range args {
				w.Bulk(arg)
				size += len(arg) + ArgumentCost
			}
			again, err := NewReader(strings.NewReader(string(w.Bytes()))).Read(testLimit)
			if size > testLimit || err != nil || !slices.Equal(args, again) {
				t.Fatalf("%q has the size %d, and is read again as %q, %v", args, size, again, err)
			}
		}
	})
}
