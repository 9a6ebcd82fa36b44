package app

import (
	"fmt"
	"io"
	"os"

	"github.com/clipperhouse/displaywidth"
	"golang.org/x/term"
)

const (
	defaultColumns = 80 // for terminals that do not report their size

	// lineMargin is the number of columns that a status line leaves free, so that neither the cursor nor an
	// echoed ^C wraps to the next line.
	lineMargin = 3
)

// A StatusLine is a line on standard error that is updated in place. All progress displays use it.
// If standard error is not a terminal that supports this, its methods do nothing.
type StatusLine struct {
	terminal *os.File // nil if the line is disabled
	out      io.Writer
}

// NewStatusLine returns a status line that writes to out, which is either a.Stderr or [App.Log].
func (a *App) NewStatusLine(out io.Writer) StatusLine {
	if !IsTerminal(a.Stderr) || a.Getenv("TERM") == "dumb" {
		return StatusLine{}
	}
	terminal, _ := a.Stderr.(*os.File)
	return StatusLine{terminal, out}
}

// Enabled reports whether the line is displayed.
func (l StatusLine) Enabled() bool { return l.terminal != nil }

// Show replaces the line with "coordctl: ACTION: STATUS". It truncates the text to the terminal's
// current width, because a carriage return cannot reach the start of a line that has wrapped.
func (l StatusLine) Show(action, status string) {
	if !l.Enabled() {
		return
	}
	columns, _, err := term.GetSize(int(l.terminal.Fd()))
	if err != nil || columns == 0 {
		columns = defaultColumns
	}
	fmt.Fprint(l.out, "\r"+fitLine("coordctl: "+action, ": "+status, columns-lineMargin)+"\x1b[K")
}

// Clear erases the line.
func (l StatusLine) Clear() {
	if l.Enabled() {
		fmt.Fprint(l.out, "\r\x1b[K")
	}
}

// fitLine joins head and tail, truncating them to fit in width columns. If both are too long, each gets
// half the width.
func fitLine(head, tail string, width int) string {
	head = truncate(head, max(width/2, width-displaywidth.String(tail)))
	return head + truncate(tail, width-displaywidth.String(head))
}

func truncate(s string, width int) string {
	const ellipsis = "..."
	if width <= len(ellipsis) {
		return displaywidth.TruncateString(s, max(width, 0), "")
	}
	return displaywidth.TruncateString(s, width, ellipsis)
}
