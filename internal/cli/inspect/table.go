package inspect

import (
	"io"
	"strings"
	"unicode/utf8"

	"coordd.dev/internal/cli/app"
)

// A pagedTable writes a long table page by page, so that its memory use is bounded. Each flush writes the
// rows added since the previous one. Columns may grow from page to page, but never shrink.
type pagedTable struct {
	w      io.Writer
	widths []int
	rows   [][]string
}

// newPagedTable returns an empty table that writes to w.
func newPagedTable(w io.Writer) *pagedTable { return &pagedTable{w: w} }

// row adds a row.
func (t *pagedTable) row(cells ...string) { t.rows = append(t.rows, cells) }

// buffered returns the number of rows that are not written yet.
func (t *pagedTable) buffered() int { return len(t.rows) }

// flush writes the rows that were added since the last call.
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
	return app.WriteError(err)
}

// dropEmpty removes the columns in which every cell is "-", not counting the headings in the first row.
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
