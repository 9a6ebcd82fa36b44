package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

func refusal(name string) Entry {
	return Entry{Principal: "p", Address: "127.0.0.1:1", Verb: "acquire", Resource: "lock/" + name, Method: "/m", Decision: Refused, Reason: "no rule"}
}

func parseLines(t *testing.T, data []byte) (out []line) {
	t.Helper()
	for text := range strings.Lines(string(data)) {
		var l line
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			t.Fatalf("line %q: %v", text, err)
		}
		out = append(out, l)
	}
	return out
}

func open(t *testing.T, w io.Writer, logger *slog.Logger) *Log {
	t.Helper()
	l, err := Open(Stderr, w, false, logger)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestRepeatedRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out testenv.Log
		l := open(t, &out, slog.New(slog.DiscardHandler))
		for port := range 5 {
			e := refusal("a")
			e.Address = fmt.Sprintf("127.0.0.1:%d", port)
			l.Record(e)
		}
		l.Record(refusal("b"))
		for range 2 {
			l.Record(Entry{Method: "/m", Decision: Allowed, Verb: "admin", Index: 7})
		}
		synctest.Wait()
		if got := parseLines(t, []byte(out.String())); len(got) != 4 || got[0].Resource != "lock/a" || got[1].Resource != "lock/b" || got[3].Index != 7 {
			t.Errorf("at once, the log has %+v", got)
		}
		time.Sleep(repeatWindow + time.Second)
		synctest.Wait()
		if got := parseLines(t, []byte(out.String())); len(got) != 5 || got[4].Count != 4 || got[4].Resource != "lock/a" || got[4].Address != "127.0.0.1" {
			t.Errorf("after the window, the log has %+v", got)
		}
		l.Record(refusal("a"))
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if got := parseLines(t, []byte(out.String())); len(got) != 6 || got[5].Count != 0 {
			t.Errorf("the refusal after the window was not written by Close: the log has %+v", got)
		}
		if err := l.Reopen(); err != nil {
			t.Errorf("Reopen of stderr: %v", err)
		}
	})
}

func TestTooManyDifferentRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out testenv.Log
		l := open(t, &out, slog.New(slog.DiscardHandler))
		const more = 100
		for n := range maxRepeats + more {
			l.Record(refusal(fmt.Sprint(n)))
			synctest.Wait()
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		got := parseLines(t, []byte(out.String()))
		if last := got[len(got)-1]; len(got) != maxRepeats+1 || last.Count != more {
			t.Errorf("the log has %d lines, the last is %+v", len(got), last)
		}
	})
}

// A hangingDisk does not write before resume is closed.
type hangingDisk struct {
	bytes.Buffer
	resume chan struct{}
}

func (d *hangingDisk) Write(p []byte) (int, error) {
	<-d.resume
	return d.Buffer.Write(p)
}

func TestRecordDoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &hangingDisk{resume: make(chan struct{})}
		l := open(t, out, slog.New(slog.DiscardHandler))
		const more = 10
		l.Record(Entry{Method: "/m", Decision: Allowed})
		synctest.Wait() // until the writer hangs with this entry
		for range queueLength + more {
			l.Record(Entry{Method: "/m", Decision: Allowed})
		}
		close(out.resume)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		got := parseLines(t, out.Bytes())
		if last := got[len(got)-1]; len(got) != queueLength+2 || last.Count != more || last.Method != "audit" {
			t.Errorf("the log has %d lines, the last is %+v", len(got), last)
		}
	})
}

// A fullDisk counts the attempts to write to it.
type fullDisk struct{ writes int }

func (d *fullDisk) Write([]byte) (int, error) {
	d.writes++
	return 0, errors.New("no space left on device")
}

func TestFullDiskIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testenv.Log
		disk := &fullDisk{}
		l := open(t, disk, slog.New(slog.NewTextHandler(&log, nil)))
		for range 100 {
			l.Record(Entry{Method: "/m", Decision: Allowed})
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if disk.writes != 100 || strings.Count(log.String(), "no space left") != 1 {
			t.Errorf("%d attempts to write, and the server's log has %s", disk.writes, log.String())
		}
	})
}

func TestReopen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	l, err := Open(path, io.Discard, true, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has mode %v, %v", info.Mode(), err)
	}
	l.Record(refusal("a"))
	for len(l.queue) > 0 { // Reopen returns after the writer has handled the entry
		if err := l.Reopen(); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := l.Reopen(); err != nil {
		t.Fatal(err)
	}
	l.RecordRefusedPeer("10.0.0.9:1", "n9", "not a member")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := l.Reopen(); !errors.Is(err, ErrClosed) {
		t.Errorf("Reopen after Close returned %v", err)
	}
	for file, want := range map[string]string{path + ".1": "lock/a", path: "not a member"} {
		data, err := os.ReadFile(file)
		if err != nil || len(parseLines(t, data)) != 1 || !strings.Contains(string(data), want) {
			t.Errorf("%s has %s, %v, want one line with %s", file, data, err, want)
		}
	}
}

func TestNilLog(t *testing.T) {
	var l *Log
	l.Record(refusal("a"))
	l.RecordRefusedPeer("", "", "")
	if l.RecordsAll() || l.Reopen() != nil || l.Close() != nil {
		t.Error("a nil Log is not empty")
	}
	if _, err := Open(t.TempDir(), io.Discard, false, slog.Default()); err == nil {
		t.Error("Open accepted a directory")
	}
}
