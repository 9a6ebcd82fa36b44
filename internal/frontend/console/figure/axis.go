package figure

import (
	"cmp"
	"html/template"
	"math"
	"strconv"
	"time"

	"coordd.dev/internal/display"
)

// A tick is a labelled value on an axis, with its grid line.
type tick struct {
	Text           string
	Position, Line template.HTMLAttr
}

// timeTick returns a tick for the given age, at x percent of the axis. Labels near the edges are aligned so that they
// stay inside the figure.
func timeTick(age time.Duration, x float64) tick {
	t := tick{ago(age), attributes(`x="%.2f%%"`, x), attributes(`x1="%.2f%%" x2="%.2f%%"`, x, x)}
	switch {
	case x < 10:
	case x == 100:
		t.Position += ` text-anchor="end"`
	default:
		t.Position += ` text-anchor="middle"`
	}
	return t
}

// timeTicks returns ticks at round ages, for an axis that covers the given span and ends now. The ticks are at least a
// third of the span apart, because more labels would not fit on a phone.
func timeTicks(span time.Duration) []tick {
	step := durationStep(span, 3)
	var ticks []tick
	for age := span / step * step; age >= 0; age -= step {
		ticks = append(ticks, timeTick(age, 100-100*float64(age)/float64(span)))
	}
	return ticks
}

// durationStep returns the shortest round duration d such that n*d >= span. The result is at least a millisecond.
func durationStep(span time.Duration, n int) time.Duration {
	const day = 24 * time.Hour
	least := (span + time.Duration(n) - 1) / time.Duration(n)
	for _, u := range []struct {
		unit  time.Duration
		steps []time.Duration
	}{
		{time.Millisecond, []time.Duration{1, 2, 5, 10, 20, 30, 50, 100, 200, 300, 500}},
		{time.Second, []time.Duration{1, 2, 3, 5, 10, 15, 20, 30}},
		{time.Minute, []time.Duration{1, 2, 3, 5, 10, 15, 20, 30}},
		{time.Hour, []time.Duration{1, 2, 3, 4, 6, 8, 12}},
	} {
		for _, step := range u.steps {
			if step*u.unit >= least {
				return step * u.unit
			}
		}
	}
	return (least + day - 1) / day * day
}

// numberStep returns the smallest round number x such that n*x >= highest. A round number is 1, 2 or 5 times a
// power of ten.
func numberStep(highest float64, n int) float64 {
	least := highest / float64(n)
	power := math.Pow(10, math.Floor(math.Log10(least)))
	for _, factor := range []float64{1, 2, 5} {
		if factor*power >= least {
			return factor * power
		}
	}
	return 10 * power
}

// maxValueSteps is the highest number of steps on the vertical axis of a chart.
const maxValueSteps = 4

// A unit determines how a chart formats its values, and how it chooses the step between ticks.
type unit struct {
	step        func(highest float64) float64
	tick, value func(float64) string
}

func callsUnit() unit {
	return unit{
		step:  func(highest float64) float64 { return numberStep(max(highest, maxValueSteps), maxValueSteps) },
		tick:  shortNumber,
		value: func(v float64) string { return display.Count(int64(v)) },
	}
}

func rateUnit() unit {
	return unit{
		step:  func(highest float64) float64 { return numberStep(cmp.Or(highest, 2), maxValueSteps) },
		tick:  func(v float64) string { return shortNumber(v) + "/s" },
		value: func(v float64) string { return rate(v) + "/s" },
	}
}

// durationUnit returns the unit for durations, which are given in nanoseconds.
func durationUnit() unit {
	text := func(v float64) string { return duration(time.Duration(v)) }
	return unit{
		step: func(highest float64) float64 { return float64(durationStep(time.Duration(highest), maxValueSteps)) },
		tick: text, value: text,
	}
}

// axis returns the ticks for a vertical axis that starts at 0 and extends at least to the given value. It also returns
// the value of the last tick.
func (u unit) axis(highest float64) (ticks []tick, top float64) {
	step := u.step(highest)
	steps := max(2, math.Ceil(highest/step))
	for i := 0.0; i <= steps; i++ {
		y := 100 - 100*i/steps
		ticks = append(ticks, tick{u.tick(i * step), attributes(`y="%.2f%%"`, y), attributes(`y1="%.2f%%" y2="%.2f%%"`, y, y)})
	}
	ticks[0].Text = "0"
	return ticks, steps * step
}

// shortNumber formats a round number compactly, for example as 2k or 1.5M.
func shortNumber(v float64) string {
	suffix := ""
	switch {
	case v >= 1e6:
		v, suffix = v/1e6, "M"
	case v >= 1e3:
		v, suffix = v/1e3, "k"
	}
	return strconv.FormatFloat(v, 'g', 3, 64) + suffix
}

// rate rounds v to a whole number, or to two significant digits if it is below 10, and formats it.
func rate(v float64) string {
	if v >= 9.95 {
		return display.Count(int64(math.Round(v)))
	}
	return strconv.FormatFloat(v, 'g', 2, 64)
}
