package app

import (
	"fmt"
	"strings"
	"time"
)

// A Progress displays a progress bar on the terminal once a task has run for longer than
// [QuietPeriod].
type Progress struct {
	Total int64 // 0 if it is unknown

	line   StatusLine
	verb   string
	format func(int64) string
	done   int64
	next   time.Time // earliest time of the next redraw
}

// NewProgress starts tracking a task. The format function renders amounts of work, such as byte
// counts.
func (a *App) NewProgress(verb string, total int64, format func(int64) string) *Progress {
	return &Progress{Total: total, line: a.NewStatusLine(a.Stderr), verb: verb, format: format, next: time.Now().Add(QuietPeriod)}
}

// Add records n units of completed work.
func (p *Progress) Add(n int64) {
	if p.done += n; time.Now().Before(p.next) {
		return
	}
	p.next = time.Now().Add(200 * time.Millisecond)
	text := p.format(p.done)
	if p.Total > 0 {
		total := max(p.Total, p.done)
		percent := int(100 * p.done / total)
		text = fmt.Sprintf("[%-20s] %s of %s, %d%%", strings.Repeat("=", percent/5), text, p.format(total), percent)
	}
	p.Show(text)
}

// Write records len(b) units of completed work.
func (p *Progress) Write(b []byte) (int, error) {
	p.Add(int64(len(b)))
	return len(b), nil
}

// Show replaces the progress line with text.
func (p *Progress) Show(text string) { p.line.Show(p.verb, text) }

// End clears the progress line.
func (p *Progress) End() { p.line.Clear() }
