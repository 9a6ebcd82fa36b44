package top

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

const (
	chartHeight   = 3  // in lines
	maxChartWidth = 60 // one bar per minute
)

// A bar aggregates the activity of consecutive intervals, and is drawn as one column of a chart.
type bar struct {
	covered, longestWait     time.Duration
	commits, grants, waiting int64
}

func (b bar) perSecond(n int64) float64 {
	return float64(n) / max(b.covered, time.Second).Seconds()
}

// activity shows charts of the last hour.
func (p *page) activity(s *snapshot) {
	intervals, step := s.activity.GetIntervals(), s.activity.GetInterval().AsDuration()
	if len(intervals) == 0 || step <= 0 {
		p.print(stylePlain, "This node has not recorded any activity yet.")
		return
	}
	inHour, room := max(1, int(time.Hour/step)), max(1, min(p.width, maxChartWidth))
	perBar := (inHour + room - 1) / room
	width := (inHour + perBar - 1) / perBar
	bars := groupIntervals(intervals, perBar)
	bars = bars[max(0, len(bars)-width):]

	p.print(stylePlain, "Cluster activity in the last hour; each bar is "+display.Duration(step*time.Duration(perBar)))
	rate := func(v float64) string { return strings.TrimSuffix(fmt.Sprintf("%.1f", v), ".0") }
	p.chart("Longest wait for a grant", bars, width, func(b bar) float64 { return float64(b.longestWait) },
		func(v float64) string { return display.Duration(time.Duration(v)) })
	p.chart("Waiting calls", bars, width, func(b bar) float64 { return float64(b.waiting) },
		func(v float64) string { return display.Count(int64(v)) })
	p.chart("Grants per second", bars, width, func(b bar) float64 { return b.perSecond(b.grants) }, rate)
	p.chart("Commits per second", bars, width, func(b bar) float64 { return b.perSecond(b.commits) }, rate)
	p.print(stylePlain, fmt.Sprintf("%-*snow", max(width-3, 7), "1h ago"))
}

// groupIntervals combines every n intervals into one bar. It groups from the end, so only the first bar can be partial.
func groupIntervals(intervals []*coordv1.Activity, n int) []bar {
	bars := make([]bar, (len(intervals)+n-1)/n)
	for i, a := range intervals {
		b := &bars[len(bars)-1-(len(intervals)-1-i)/n]
		b.covered += a.GetCovered().AsDuration()
		b.commits += a.GetCommits()
		b.grants += a.GetGrants()
		b.waiting = max(b.waiting, a.GetWaiting())
		b.longestWait = max(b.longestWait, a.GetLongestWait().AsDuration())
	}
	return bars
}

// chart draws a bar chart that is width cells wide, with the bars aligned to the right. A value of zero is
// drawn as an underscore, and a period without data is left blank.
func (p *page) chart(title string, bars []bar, width int, value func(bar) float64, format func(float64) string) {
	levels := []rune(" ▁▂▃▄▅▆▇█")
	if p.ascii {
		levels = []rune(" .:#")
	}
	values := make([]float64, len(bars))
	for i, b := range bars {
		values[i] = value(b)
	}
	peak, full := slices.Max(values), len(levels)-1
	p.print(styleHeading, fmt.Sprintf("%s: latest %s, peak %s", title, format(values[len(values)-1]), format(peak)))
	for y := chartHeight - 1; y >= 0; y-- {
		cells := []rune(strings.Repeat(" ", width-len(values)))
		for _, v := range values {
			switch {
			case v > 0:
				height := int(math.Ceil(v / peak * float64(chartHeight*full)))
				cells = append(cells, levels[min(max(height-y*full, 0), full)])
			case y == 0:
				cells = append(cells, '_')
			default:
				cells = append(cells, ' ')
			}
		}
		p.print(stylePlain, strings.TrimRight(string(cells), " "))
	}
}
