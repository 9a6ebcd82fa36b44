package top

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/clipperhouse/displaywidth"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// A style says how a line stands out.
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

// A layout fits text to a terminal. All widths are in cells, of which a wide character takes two.
type layout struct {
	width int
	ascii bool
}

// clean returns s in characters that the terminal shows and does not act on. It drops variation
// selectors, because terminals disagree about the width of what precedes them.
func (l layout) clean(s string) string {
	var b strings.Builder
	for _, r := range humanize.Sanitize(s) {
		switch {
		case r <= unicode.MaxASCII:
			b.WriteRune(r)
		case l.ascii:
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		case unicode.Is(unicode.Variation_Selector, r):
		case b.Len() == 0 && unicode.IsMark(r): // it would join the text before s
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

// cut shortens a clean text at its end.
func (l layout) cut(s string, width int) string {
	if width < 1 {
		return ""
	}
	return displaywidth.TruncateString(s, width, l.ellipsis())
}

// cutMiddle shortens a clean name. The end stays, because similar names usually differ there.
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

// wrap breaks a text into lines, at spaces if possible. Later lines of an indented text are indented
// further.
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

// A column is a column of a table.
type column struct {
	title    string
	number   bool // aligned to the right, and never cut
	name     bool // cut in the middle
	roomy    bool // it has the text that matters most, and twice the comfortable width
	optional int  // in a narrow terminal, columns are left out from the highest number down to 1
}

const (
	columnGap = 2
	// A table leaves out optional columns before it cuts texts to less than this.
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

// columnWidths returns the widths with which a table fits, and 0 for the columns that it leaves out.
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

// shrink narrows the widest texts, but not below least, until the table fits.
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

// quote returns a name as it is if it is one printable word, and otherwise in quotes with escapes.
func quote(name string) string {
	if name == "" || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }) {
		return strconv.Quote(name)
	}
	return name
}

func objectName(kind coordv1.Kind, name string) string {
	return humanize.Kind(kind) + " " + quote(name)
}

// duration returns d for people, or "-" if it is not set.
func duration(d *durationpb.Duration) string {
	if d == nil {
		return "-"
	}
	return humanize.Duration(d.AsDuration())
}

// count returns n for a table, in which zeros would hide the other numbers.
func count(n int64) string {
	if n == 0 {
		return "-"
	}
	return humanize.Count(n)
}

// plural is humanize.Plural with commas between the thousands.
func plural(n int64, noun string) string {
	if n < 2 {
		return humanize.Plural(int(n), noun)
	}
	return fmt.Sprintf("%s %ss", humanize.Count(n), noun)
}
