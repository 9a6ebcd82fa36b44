package redis

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The files in testdata/transcripts have these lines:
//
//	protocols 2 3          each section runs once in RESP2, and once after HELLO 3
//	define NAME text       {NAME} stands for the text
//	== title               begins a section, which has a new connection to a server without keys
//	> SET k "a b" NX       a command; commands without a reply between them are sent in one write
//	raw "PING\r\n"         bytes that are sent as they are
//	< $1|v                 the reply to the oldest command without one; | and the end of the line are CR LF
//	<2 ... and <3 ...      the reply in one version of the protocol
//	~ +OK                  a deliberate difference: Redis has this reply instead of the one before
//	closed                 the server closes the connection
//	connect                goes on with a new connection
//	native lock k          a Go client takes the lock k, or with rlock its read lock
//	next needs redis 7.2   the next command is left out for servers before this version, and for those not named
//	rest needs redis 8.4   the same for the rest of the section; "rest needs coordd" leaves it out for all others
//
// In commands, {unix+100} and {unixms+100} are the time in 100 seconds. Replies must be equal byte by byte, except for
// {int}, {text} (within a line), {any}, {bulk} (a bulk string), and {about 100} (a number from 90 to 100). {nil} and
// {verbatim} (the beginning of a text for people) depend on the protocol, and {bar} is | itself.
type section struct {
	title    string
	protocol int
	lines    []line
}

type line struct{ at, verb, text string }

func readSections(t *testing.T) (all []section) {
	t.Helper()
	files, err := filepath.Glob("testdata/transcripts/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no transcripts: %v", err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var sections []section
		var macros []string
		both := false
		for i, text := range strings.Split(string(data), "\n") {
			verb, text, _ := strings.Cut(strings.NewReplacer(macros...).Replace(text), " ")
			switch verb {
			case "", "#":
			case "protocols":
				both = true
			case "define":
				name, value, _ := strings.Cut(text, " ")
				macros = append(macros, "{"+name+"}", value)
			case "==":
				sections = append(sections, section{title: text, protocol: 2})
			default:
				s := &sections[len(sections)-1]
				s.lines = append(s.lines, line{fmt.Sprintf("%s:%d", file, i+1), verb, text})
			}
		}
		for _, s := range sections {
			all = append(all, s)
			if both {
				all = append(all, section{s.title + " in RESP3", 3, s.lines})
			}
		}
	}
	return all
}

var unixTime = regexp.MustCompile(`^\{unix(ms)?\+(\d+)\}$`)

// encodeCommand returns the bytes that a client library sends for a command.
func encodeCommand(text string) (string, error) {
	var args []string
	for text != "" {
		word, rest, _ := strings.Cut(text, " ")
		if text[0] == '"' {
			quoted, err := strconv.QuotedPrefix(text)
			if err != nil {
				return "", fmt.Errorf("read %s: %w", text, err)
			}
			word, _ = strconv.Unquote(quoted)
			rest = strings.TrimPrefix(text[len(quoted):], " ")
		} else if m := unixTime.FindStringSubmatch(word); m != nil {
			seconds, _ := strconv.ParseInt(m[2], 10, 64)
			word = fmt.Sprint(time.Now().Unix() + seconds)
			if m[1] == "ms" {
				word += "000"
			}
		}
		args, text = append(args, fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)), rest
	}
	return fmt.Sprintf("*%d\r\n", len(args)) + strings.Join(args, ""), nil
}

// readReply returns the bytes of one reply.
func readReply(in *bufio.Reader) (string, error) {
	reply, err := in.ReadString('\n')
	if err != nil {
		return reply, err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(reply[1:]))
	switch kind := reply[:1]; {
	case strings.Contains("$=", kind) && n >= 0:
		data := make([]byte, n+2)
		_, err = io.ReadFull(in, data)
		reply += string(data)
	case strings.Contains("*~>%", kind):
		if kind == "%" {
			n *= 2
		}
		for ; n > 0 && err == nil; n-- {
			var element string
			element, err = readReply(in)
			reply += element
		}
	}
	return reply, err
}

var mask = regexp.MustCompile(`\{[a-z]+( \d+)?\}|\|`)

// matches reports whether a reply is what a line of a transcript says.
func matches(pattern, reply string, protocol int) bool {
	masks := map[string]string{
		"|": `\r\n`, "{bar}": `\|`, "{int}": `\d+`, "{text}": `[^\r]*`, "{any}": `(?s:.*)`, "{bulk}": `\$\d+\r\n[^\r]*`,
		"{nil}": `\$-1`, "{verbatim}": `\$\d+\r\n`,
	}
	if protocol == 3 {
		masks["{nil}"], masks["{verbatim}"] = `_`, `=\d+\r\ntxt:`
	}
	var expr string
	var about []int
	found := mask.FindAllString(pattern, -1)
	for i, literal := range mask.Split(pattern, -1) {
		expr += regexp.QuoteMeta(literal)
		if i == len(found) {
			break
		}
		var n int
		if _, err := fmt.Sscanf(found[i], "{about %d}", &n); err == nil {
			expr, about = expr+`(\d+)`, append(about, n)
		} else if expr += masks[found[i]]; masks[found[i]] == "" {
			return false
		}
	}
	groups := regexp.MustCompile(`^` + expr + `\r\n$`).FindStringSubmatch(reply)
	if groups == nil {
		return false
	}
	for i, most := range about {
		if n, _ := strconv.Atoi(groups[i+1]); n > most || n < most*9/10 {
			return false
		}
	}
	return true
}

func TestTranscriptMasks(t *testing.T) {
	for _, c := range []struct {
		pattern, reply string
		want           bool
	}{
		{"*2|{nil}|:{about 100}", "*2\r\n$-1\r\n:90\r\n", true},
		{":{about 100}", ":101\r\n", false},
		{":{about 100}", ":89\r\n", false},
		{"{nil}", "_\r\n", false},
		{"+OK", "+OK\r\n+OK\r\n", false},
		{"-ERR {text}", "-ERR a\r\n+OK\r\n", false},
		{"+{misspelled}", "+\r\n", false},
	} {
		if got := matches(c.pattern, c.reply, 2); got != c.want {
			t.Errorf("%q matches %q: %v", c.pattern, c.reply, got)
		}
	}
}
