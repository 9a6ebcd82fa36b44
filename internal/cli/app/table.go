package app

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"coordd.dev/internal/display"
)

// Maximum table cell widths, in characters. They do not apply with -o wide.
const (
	MaxNameWidth = 40
	maxTextWidth = 48
)

// A Table aligns the columns of a short result.
type Table struct{ w *tabwriter.Writer }

// WriteTable calls fill to populate a table, then writes the table to w.
func WriteTable(w io.Writer, fill func(*Table)) error {
	t := &Table{w: tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)}
	fill(t)
	return WriteError(t.w.Flush())
}

// Row adds a row.
func (t *Table) Row(cells ...string) {
	fmt.Fprintln(t.w, strings.Join(cells, "\t"))
}

// ShortenName truncates an object name to fit a table cell, except with -o wide. It elides the middle
// because similar names usually differ at the end.
func (a *App) ShortenName(name string) string {
	s := display.QuoteFull(name)
	runes := []rune(s)
	if a.Output == FormatWide || len(runes) <= MaxNameWidth {
		return s
	}
	const tail = MaxNameWidth / 2
	return string(runes[:MaxNameWidth-tail-3]) + "..." + string(runes[len(runes)-tail:])
}

// ShortenText sanitizes client-supplied text, such as a note, for a table cell. It also truncates the
// text, except with -o wide.
func (a *App) ShortenText(text string) string {
	s := display.Sanitize(text)
	runes := []rune(s)
	switch {
	case s == "":
		return "-"
	case a.Output == FormatWide || len(runes) <= maxTextWidth:
		return s
	}
	return string(runes[:maxTextWidth-3]) + "..."
}
