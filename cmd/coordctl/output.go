package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"coordd.dev/internal/humanize"
)

// Formats of -o. supportsWide and supportsDot mark the commands that have more than table and json.
const (
	formatTable = "table"
	formatJSON  = "json"
	formatWide  = "wide"
	formatDot   = "dot"
)

// Widths to which the cells of a table are cut, in characters. Wide tables are not cut.
const (
	maxNameWidth = 40
	maxTextWidth = 48
)

// A table aligns the columns of a short result.
type table struct{ w *tabwriter.Writer }

func (t *table) row(cells ...string) {
	fmt.Fprintln(t.w, strings.Join(cells, "\t"))
}

// printResult writes a result to stdout: v as JSON, or the table that fill writes.
func (a *app) printResult(v any, fill func(*table)) error {
	if a.output == formatJSON {
		enc := json.NewEncoder(a.stdout)
		enc.SetIndent("", "  ")
		return writeError(enc.Encode(v))
	}
	t := &table{w: tabwriter.NewWriter(a.stdout, 0, 0, 3, ' ', 0)}
	fill(t)
	return writeError(t.w.Flush())
}

// printJSONLine writes v as one line. Commands that go on, such as get -w, print one a change.
func (a *app) printJSONLine(v any) error { return writeError(json.NewEncoder(a.stdout).Encode(v)) }

// printText writes text for people.
func (a *app) printText(s string) error {
	_, err := io.WriteString(a.stdout, s)
	return writeError(err)
}

// writeError returns the failure to write a result. If the reader of a pipe has gone, as head(1) does,
// coordctl ends without a message, as other programs do.
func writeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EPIPE):
		return exitCode(exitSignal + int(syscall.SIGPIPE))
	}
	return &failure{action: "write output", reason: err.Error(), code: exitFailed}
}

// A stdoutWriter reports its errors as writeError does, so that they are not taken for errors of a
// file.
type stdoutWriter struct{ w io.Writer }

func (w stdoutWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	return n, writeError(err)
}

// A pagedTable writes a long table page by page, so that memory does not grow with it. Each flush
// writes the rows since the last one. Columns never get narrower, and may get wider from page to page.
type pagedTable struct {
	w      io.Writer
	widths []int
	rows   [][]string
}

func (t *pagedTable) row(cells ...string) { t.rows = append(t.rows, cells) }

func (t *pagedTable) flush() error {
	for _, cells := range t.rows {
		for i, cell := range cells {
			if i == len(t.widths) {
				t.widths = append(t.widths, 0)
			}
			t.widths[i] = max(t.widths[i], utf8.RuneCountInString(cell))
		}
	}
	var b strings.Builder
	for _, cells := range t.rows {
		for i, cell := range cells {
			b.WriteString(cell)
			if i < len(cells)-1 {
				b.WriteString(strings.Repeat(" ", t.widths[i]-utf8.RuneCountInString(cell)+3))
			}
		}
		b.WriteByte('\n')
	}
	t.rows = t.rows[:0]
	_, err := io.WriteString(t.w, b.String())
	return writeError(err)
}

// dropEmpty removes the columns that have "-" in all rows. The first row has the headings.
func (t *pagedTable) dropEmpty() {
	if len(t.rows) < 2 {
		return
	}
	for i := len(t.rows[0]) - 1; i >= 0; i-- {
		empty := true
		for _, cells := range t.rows[1:] {
			empty = empty && cells[i] == "-"
		}
		if !empty {
			continue
		}
		for r, cells := range t.rows {
			t.rows[r] = append(cells[:i:i], cells[i+1:]...)
		}
	}
}

// shortenName cuts the name of an object for a table, unless it is wide. The end stays, because similar
// names usually differ there.
func (a *app) shortenName(name string) string {
	s := humanize.QuoteFull(name)
	runes := []rune(s)
	if a.output == formatWide || len(runes) <= maxNameWidth {
		return s
	}
	const tail = maxNameWidth / 2
	return string(runes[:maxNameWidth-tail-3]) + "..." + string(runes[len(runes)-tail:])
}

// shortenText cuts a text that a client chose, such as a note, for a table, unless it is wide.
func (a *app) shortenText(text string) string {
	s := humanize.Sanitize(text)
	runes := []rune(s)
	switch {
	case s == "":
		return "-"
	case a.output == formatWide || len(runes) <= maxTextWidth:
		return s
	}
	return string(runes[:maxTextWidth-3]) + "..."
}

func isAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// formatNonZero returns n, or "" for 0, which JSON leaves out.
func formatNonZero(n uint64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10)
}

func formatMillis(d time.Duration) string { return d.Round(time.Millisecond).String() }

// clockTime returns a local time for people, with the date if it is not recent.
func clockTime(t time.Time) string {
	t = t.Local()
	if time.Since(t) < 20*time.Hour {
		return t.Format(time.TimeOnly)
	}
	return t.Format("2006-01-02 15:04")
}

// isTerminal reports whether w is a terminal, on which a line can be written again.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
