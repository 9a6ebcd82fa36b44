package figure

import (
	"html/template"
	"math"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

const (
	// plotSize is the width and height of the coordinate system for a chart's lines. It must match the template.
	plotSize = 1000
	// minCovered is the shortest period over which a meaningful rate can be computed.
	minCovered = 5 * time.Second
	// tableStep is the time that one row of the table covers.
	tableStep = 5 * time.Minute
)

// Activity draws charts of the waiting calls, the length of waits, the grants and the commits, and a table with
// their numbers. The time axis covers up to an hour, and less while the node has less data.
func Activity(r *coordv1.GetActivityResponse) (template.HTML, error) {
	periods := activityPeriods(r)
	return render("activity", struct {
		Charts []chart
		Rows   []activityRow
	}{
		[]chart{
			newChart("Waiting calls", "The peak number of calls waiting at the same time.", callsUnit(), periods,
				measure{"", func(p period) float64 { return p.waiting }}),
			newChart("Wait time", "How long calls waited before they were granted a hold.", durationUnit(), periods,
				measure{"Longest", func(p period) float64 { return float64(p.longestWait) }}, measure{"Mean", period.meanWait}),
			newChart("Grants per second", "The rate at which holds were granted.", rateUnit(), periods, measure{"", period.grantRate}),
			newChart("Commits per second", "The rate at which entries were committed to the log.", rateUnit(), periods, measure{"", period.commitRate}),
		},
		activityRows(periods),
	})
}

// A period holds the activity statistics for one interval of the response, or for several adjacent intervals that have
// been merged.
type period struct {
	start                    time.Time
	covered                  time.Duration
	commits, grants, waiting float64
	waited                   float64 // the total wait time of all grants, in nanoseconds
	longestWait              time.Duration
}

func (p *period) merge(next period) {
	p.covered += next.covered
	p.commits += next.commits
	p.grants += next.grants
	p.waited += next.waited
	p.waiting, p.longestWait = max(p.waiting, next.waiting), max(p.longestWait, next.longestWait)
}

func (p period) meanWait() float64   { return p.waited / max(p.grants, 1) }
func (p period) grantRate() float64  { return p.grants / max(p.covered.Seconds(), 1) }
func (p period) commitRate() float64 { return p.commits / max(p.covered.Seconds(), 1) }

// activityPeriods converts the response's intervals to periods. An interval that is too short to give a meaningful rate
// is merged with its neighbour. Otherwise, the end of a chart would jump whenever a new interval begins.
func activityPeriods(r *coordv1.GetActivityResponse) []period {
	var periods []period
	for _, a := range r.GetIntervals() {
		p := period{
			start: a.GetStart().AsTime(), covered: min(max(a.GetCovered().AsDuration(), 0), time.Hour),
			commits: float64(max(a.GetCommits(), 0)), grants: float64(max(a.GetGrants(), 0)), waiting: float64(max(a.GetWaiting(), 0)),
			longestWait: clampAge(a.GetLongestWait().AsDuration()),
		}
		p.waited = p.grants * float64(clampAge(a.GetMeanWait().AsDuration()))
		if last := len(periods) - 1; last >= 0 && min(p.covered, periods[last].covered) < minCovered {
			periods[last].merge(p)
		} else {
			periods = append(periods, p)
		}
	}
	if len(periods) == 0 {
		return []period{{}}
	}
	return periods
}

type measure struct {
	name  string // empty if this is the chart's only measure
	value func(period) float64
}

type chart struct {
	Title, Explanation string
	Series             []series
	Values, Times      []tick
}

type series struct {
	Name, Latest, Highest string
	Line, Area            template.HTMLAttr
}

func newChart(title, explanation string, u unit, periods []period, measures ...measure) chart {
	var covered time.Duration
	for _, p := range periods {
		covered += p.covered
	}
	span := min(3*durationStep(max(covered, 3*time.Minute), 3), time.Hour)
	c := chart{Title: title, Explanation: explanation, Times: timeTicks(span)}

	values := make([][]float64, len(measures))
	var highest, top float64
	for i, m := range measures {
		for _, p := range periods {
			values[i] = append(values[i], m.value(p))
		}
		highest = max(highest, slices.Max(values[i]))
	}
	c.Values, top = u.axis(highest)
	for i, m := range measures {
		s := series{Name: m.name, Latest: u.value(values[i][len(periods)-1]), Highest: u.value(slices.Max(values[i]))}
		s.Line, s.Area = plot(periods, values[i], span, top)
		c.Series = append(c.Series, s)
	}
	return c
}

// plot returns the SVG paths for a series' line and the area below it. The line starts at the right edge, which is the
// current time, and passes through the middle of each period.
func plot(periods []period, values []float64, span time.Duration, top float64) (line, area template.HTMLAttr) {
	x := func(age time.Duration) float64 { return math.Round(plotSize * max(0, 1-float64(age)/float64(span))) }
	y := func(i int) float64 { return math.Round(plotSize * (1 - values[i]/top)) }
	var p path
	var age time.Duration
	p.add('M', plotSize, y(len(values)-1))
	for i, period := range slices.Backward(periods) {
		p.add('L', x(age+period.covered/2), y(i))
		age += period.covered
	}
	p.add('H', x(age))
	line = p.attribute()
	p.add('V', plotSize)
	p.add('H', plotSize)
	return line, p.attribute()
}

type activityRow struct {
	From, Waiting, Mean, Longest, Grants, Commits string
}

// activityRows returns the rows of the table, the latest first.
func activityRows(periods []period) []activityRow {
	var merged []period
	for _, p := range periods {
		if last := len(merged) - 1; last >= 0 && merged[last].start.Truncate(tableStep).Equal(p.start.Truncate(tableStep)) {
			merged[last].merge(p)
		} else if p.covered > 0 {
			merged = append(merged, p)
		}
	}
	var rows []activityRow
	for _, p := range slices.Backward(merged) {
		rows = append(rows, activityRow{
			p.start.UTC().Format("15:04"), display.Count(int64(p.waiting)),
			duration(time.Duration(p.meanWait())), duration(p.longestWait), rate(p.grantRate()), rate(p.commitRate()),
		})
	}
	return rows
}
