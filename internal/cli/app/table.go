package app

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"coordd.dev/internal/humanize"
)

// Widths to which the cells of a table are cut, in characters. Wide tables are not cut.
const (
	MaxNameWidth = 40
	maxTextWidth = 48
)

// A Table aligns the columns of a short result.
type Table struct{ w *tabwriter.Writer }

// WriteTable writes the table that fill makes.
func WriteTable(w io.Writer, fill func(*Table)) error {
	t := &Table{w: tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)}
	fill(t)
	return WriteError(t.w.Flush())
}

// Row adds a row.
func (t *Table) Row(cells ...string) {
	fmt.Fprintln(t.w, strings.Join(cells, "\t"))
}

// ShortenName cuts the name of an object for a table, unless it is wide. The end stays, because similar
// names usually differ there.
func (a *App) ShortenName(name string) string {
	s := humanize.QuoteFull(name)
	runes := []rune(s)
	if a.Output == FormatWide || len(runes) <= MaxNameWidth {
		return s
	}
	const tail = MaxNameWidth / 2
	return string(runes[:MaxNameWidth-tail-3]) + "..." + string(runes[len(runes)-tail:])
}

// ShortenText cuts a text that a client chose, such as a note, for a table, unless it is wide.
func (a *App) ShortenText(text string) string {
	s := humanize.Sanitize(text)
	runes := []rune(s)
	switch {
	case s == "":
		return "-"
	case a.Output == FormatWide || len(runes) <= maxTextWidth:
		return s
	}
	return string(runes[:maxTextWidth-3]) + "..."
}
