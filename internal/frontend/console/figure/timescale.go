package figure

import (
	"cmp"
	"html/template"
	"slices"
	"time"
)

const (
	maxBreaks = 3
	// A period is shortened only if it is more than breakRatio times as long as all the remaining, unshortened periods
	// together.
	breakRatio = 3

	// Widths in percent of a lane.
	narrowHold = 1.0 // a linear scale is used if no hold would be narrower than this
	breakWidth = 20.0
	// tickRoom is the minimum distance between ticks. On a phone, it leaves room for a whole label at the edge of the
	// axis, plus half of the next label.
	tickRoom = 33.0
)

// A timeScale maps an age to a position, as a percentage of a lane's width. It is linear, except that it may shorten a
// few long periods in which no hold begins or ends. This keeps holds that last milliseconds distinguishable next to a
// hold that lasts an hour. A logarithmic scale would do that only for the most recent holds.
type timeScale []section

// A section is a linear piece of a timeScale. Sections are in order from left to right.
type section struct {
	from, to    time.Duration // how long ago the section begins and ends
	left, width float64
	shortened   bool
}

func newTimeScale(bars []*bar) timeScale {
	events := []time.Duration{0}
	shortest, span := maxAge, time.Millisecond
	for _, b := range bars {
		span = max(span, b.from)
		if b.Kind != presentWait { // Ignore waiters, which would split a long hold into many short periods.
			events, shortest = append(events, b.from, b.to), min(shortest, b.from-b.to)
		}
	}
	events = append(events, span)
	slices.Sort(events)
	var breaks []section
	if len(bars) > 2 && float64(shortest) < float64(span)*narrowHold/100 {
		breaks = longPeriods(events)
	}
	if len(breaks) == 0 {
		return timeScale{{from: span, width: 100}}
	}

	toScale := span
	for _, b := range breaks {
		toScale -= b.from - b.to
	}
	var scale timeScale
	left := 0.0
	add := func(s section) {
		if s.from == s.to {
			return
		}
		s.left, s.width = left, breakWidth
		if !s.shortened {
			s.width = (100 - breakWidth*float64(len(breaks))) * float64(s.from-s.to) / float64(toScale)
		}
		scale, left, span = append(scale, s), left+s.width, s.to
	}
	for _, b := range breaks {
		add(section{from: span, to: b.from})
		add(b)
	}
	add(section{from: span})
	return scale
}

// longPeriods returns the periods that should be shortened, oldest first. A period is the time between two consecutive
// events. The events must be sorted.
func longPeriods(events []time.Duration) []section {
	var periods []section
	for i := 1; i < len(events); i++ {
		periods = append(periods, section{from: events[i], to: events[i-1], shortened: true})
	}
	slices.SortStableFunc(periods, func(a, b section) int { return cmp.Compare(b.from-b.to, a.from-a.to) })
	rest, count := events[len(events)-1], 0
	for i, p := range periods[:min(len(periods), maxBreaks)] {
		if rest -= p.from - p.to; rest > 0 && (p.from-p.to)/breakRatio > rest {
			count = i + 1
		}
	}
	periods = periods[:count]
	slices.SortFunc(periods, func(a, b section) int { return cmp.Compare(b.from, a.from) })
	return periods
}

func (t timeScale) x(age time.Duration) float64 {
	for _, s := range t {
		if age >= s.to {
			return s.left + s.width*float64(s.from-age)/float64(s.from-s.to)
		}
	}
	return 100
}

// ticks returns the ticks of the time axis. A linear scale has ticks at round ages. Any other scale has ticks at the
// boundaries of its sections, wherever there is room for a label.
func (t timeScale) ticks() []tick {
	if len(t) == 1 {
		return timeTicks(t[0].from)
	}
	ticks := []tick{timeTick(t[0].from, 0)}
	last := 0.0
	for _, s := range t[1:] {
		if s.left-last >= tickRoom && 100-s.left >= breakWidth-0.01 {
			ticks, last = append(ticks, timeTick(s.from, s.left)), s.left
		}
	}
	return append(ticks, timeTick(0, 100))
}

// A sectionLabel shows the duration of a section. Only scales with shortened sections have these labels.
type sectionLabel struct {
	Text            string
	Shortened       bool
	Outline, Middle template.HTMLAttr
}

func (t timeScale) sectionLabels() []sectionLabel {
	var labels []sectionLabel
	for _, s := range t {
		if len(t) > 1 && s.width >= breakWidth {
			labels = append(labels, sectionLabel{
				duration(s.from - s.to), s.shortened,
				attributes(`x="%.2f%%" width="%.2f%%"`, s.left, s.width), attributes(`x="%.2f%%"`, s.left+s.width/2),
			})
		}
	}
	return labels
}
