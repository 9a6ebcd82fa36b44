package top

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/clipperhouse/displaywidth"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// A style determines how a line is highlighted.
type style int

const (
	stylePlain style = iota + 1
	styleHeading
	styleWarning
	styleDanger
	styleSelected
)

// A line is one line of the screen.
type line struct {
	text  string
	style style
}

// A layout fits text to a terminal. All widths are in terminal cells; a wide character occupies two cells.
type layout struct {
	width int
	ascii bool
}

// clean sanitizes s so that it contains only printable characters and no terminal control sequences. It drops
// variation selectors, because terminals disagree about the width of a character that is followed by one.
func (l layout) clean(s string) string {
	var b strings.Builder
	for _, r := range display.Sanitize(s) {
		switch {
		case r <= unicode.MaxASCII:
			b.WriteRune(r)
		case l.ascii:
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		case unicode.Is(unicode.Variation_Selector, r):
		case b.Len() == 0 && unicode.IsMark(r): // a leading combining mark would attach to the text before s
			b.WriteRune(unicode.ReplacementChar)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

func (l layout) ellipsis() string {
	if l.ascii {
		return "~"
	}
	return "…"
}

// cut truncates s to width, ending it with an ellipsis. s must already be sanitized.
func (l layout) cut(s string, width int) string {
	if width < 1 {
		return ""
	}
	return displaywidth.TruncateString(s, width, l.ellipsis())
}

// cutMiddle shortens a sanitized name to width by removing its middle. It keeps the end, because that is
// where similar names usually differ.
func (l layout) cutMiddle(s string, width int) string {
	excess := displaywidth.String(s) - width/2
	if displaywidth.String(s) <= width {
		return s
	}
	tail := s
	for g := displaywidth.StringGraphemes(s); excess > 0 && g.Next(); excess -= g.Width() {
		tail = tail[len(g.Value()):]
	}
	return l.cut(s, width-displaywidth.String(tail)) + tail
}

// wrap breaks text into lines, at spaces if possible. If text is indented, its continuation lines are indented further.
func (l layout) wrap(text string) (lines []string) {
	rest := l.clean(text)
	indent := len(rest) - len(strings.TrimLeft(rest, " "))
	if indent > 0 {
		indent = min(indent+4, l.width/3)
	}
	for displaywidth.String(rest) > l.width && l.width >= 8 {
		head := displaywidth.TruncateString(rest, l.width, "")
		if i := strings.LastIndexByte(rest[:len(head)+1], ' '); i > len(head)/2 {
			head = rest[:i]
		}
		lines = append(lines, head)
		rest = strings.Repeat(" ", indent) + strings.TrimLeft(rest[len(head):], " ")
	}
	return append(lines, rest)
}

// A column describes how to lay out one column of a table.
type column struct {
	title    string
	number   bool // right-aligned, and never truncated
	name     bool // truncated in the middle instead of at the end
	roomy    bool // holds the most important text, so its comfortableWidth is doubled
	optional int  // if positive, the column is dropped in a narrow terminal; higher values are dropped first
}

const (
	columnGap = 2
	// comfortableWidth is the width to which text columns shrink before a table starts to drop optional columns.
	comfortableWidth = 18
)

// table returns the titles and the rows as lines of aligned cells.
func (l layout) table(columns []column, rows [][]string) []string {
	cells := [][]string{nil}
	natural := make([]int, len(columns))
	for _, c := range columns {
		cells[0] = append(cells[0], c.title)
	}
	cells = append(cells, rows...)
	for _, row := range cells {
		for i := range row {
			row[i] = l.clean(row[i])
			natural[i] = max(natural[i], displaywidth.String(row[i]))
		}
	}
	widths := l.columnWidths(columns, natural)
	lines := make([]string, len(cells))
	for n, row := range cells {
		var parts []string
		for i, cell := range row {
			if widths[i] > 0 {
				parts = append(parts, l.pad(columns[i], cell, widths[i]))
			}
		}
		lines[n] = strings.TrimRight(strings.Join(parts, strings.Repeat(" ", columnGap)), " ")
	}
	return lines
}

func (l layout) pad(c column, cell string, width int) string {
	if c.name {
		cell = l.cutMiddle(cell, width)
	}
	cell = l.cut(cell, width)
	space := strings.Repeat(" ", max(0, width-displaywidth.String(cell)))
	if c.number {
		return space + cell
	}
	return cell + space
}

// columnWidths returns column widths that make the table fit the terminal. A dropped column has width 0. The
// natural argument gives the width of each column's widest cell.
func (l layout) columnWidths(columns []column, natural []int) []int {
	for {
		if widths, fits := l.shrink(columns, natural, comfortableWidth); fits {
			return widths
		}
		drop := -1
		for i, c := range columns {
			if natural[i] > 0 && c.optional > 0 && (drop < 0 || c.optional > columns[drop].optional) {
				drop = i
			}
		}
		if drop < 0 {
			widths, _ := l.shrink(columns, natural, 4)
			return widths
		}
		natural[drop] = 0
	}
}

// shrink narrows the widest text columns until the table fits. It never narrows a column below the given minimum
// width.
func (l layout) shrink(columns []column, natural []int, least int) (widths []int, fits bool) {
	widths = slices.Clone(natural)
	total := -columnGap
	for _, w := range widths {
		if w > 0 {
			total += w + columnGap
		}
	}
	for ; total > l.width; total-- {
		widest := -1
		for i, c := range columns {
			floor := least
			if c.roomy && least == comfortableWidth {
				floor *= 2
			}
			if !c.number && widths[i] > floor && (widest < 0 || widths[i] >= widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return widths, false
		}
		widths[widest]--
	}
	return widths, true
}

// quote returns name unchanged if it is a single printable word. Otherwise it returns a quoted, escaped string.
func quote(name string) string {
	if name == "" || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }) {
		return strconv.Quote(name)
	}
	return name
}

func objectName(kind coordv1.Kind, name string) string {
	return display.Kind(kind) + " " + quote(name)
}

// duration formats d in human-readable form. It returns "-" if d is nil.
func duration(d *durationpb.Duration) string {
	if d == nil {
		return "-"
	}
	return display.Duration(d.AsDuration())
}

// count formats n for a table cell. It shows zero as "-", so that the other numbers stand out.
func count(n int64) string {
	if n == 0 {
		return "-"
	}
	return display.Count(n)
}
