package logqueue

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func report(w io.Writer, n int64) error {
	_, err := fmt.Fprintln(w, "dropped", n)
	return err
}

func TestStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, pipe := io.Pipe()
		w, began := NewWriter(pipe, report), time.Now()
		for i := range maxLines + 11 {
			fmt.Fprintln(w, i)
		}
		w.Flush()
		if took := time.Since(began); took != patience+time.Second || w.Dropped() != 10 {
			t.Errorf("the lines took %v, and %d were dropped", took, w.Dropped())
		}
		lines := bufio.NewScanner(r)
		for i := range maxLines + 1 {
			if lines.Scan(); lines.Text() != fmt.Sprint(i) {
				t.Fatalf("line %d is %q", i, lines.Text())
			}
		}
		if lines.Scan(); lines.Text() != "dropped 10" {
			t.Errorf("the last line is %q", lines.Text())
		}
	})
}

// A disk is a log that can be full.
type disk struct {
	strings.Builder
	full bool
}

func (d *disk) Write(b []byte) (int, error) {
	if d.full {
		return 0, errors.New("no space")
	}
	return d.Builder.Write(b)
}

func TestFailingWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		w := NewWriter(d, report)
		if fmt.Fprintln(w, "first"); d.String() != "first\n" {
			t.Error("Write has returned before a log that works had the line")
		}
		for _, full := range []bool{true, true, false} {
			d.full = full
			fmt.Fprintln(w, "full:", full)
			w.Flush()
		}
		if got := d.String(); got != "first\nfull: false\ndropped 2\n" {
			t.Errorf("the log has %q", got)
		}
	})
}
