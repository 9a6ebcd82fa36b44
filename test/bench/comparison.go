package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"coordd.dev/test/bench/loop"
)

// A comparison has the results of subjects that took turns.
type comparison []*row

// A row has the results of one subject with one workload.
type row struct {
	Name     string        `json:"name"`
	Build    string        `json:"build,omitempty"`
	Workload loop.Workload `json:"workload"`
	Total    turn          `json:"total"` // percentiles of all Locks; the rest are medians of the turns
	Turns    []turn        `json:"turns"` // those with the same index in rows of one workload were close in time

	latencies []time.Duration
	log       logSize
}

// A turn is one short measurement.
type turn struct {
	speed
	cost // of a pair
}

// A cost has CPU times.
type cost struct {
	Client    time.Duration `json:"client_ns"`
	Server    time.Duration `json:"server_ns"`
	Followers time.Duration `json:"followers_ns"` // together
}

func (t turn) rate() float64      { return t.PerSecond }
func (t turn) p50() float64       { return float64(t.P50) }
func (t turn) p99() float64       { return float64(t.P99) }
func (t turn) client() float64    { return float64(t.Client) }
func (t turn) server() float64    { return float64(t.Server) }
func (t turn) followers() float64 { return float64(t.Followers) }

// find returns a row, or nil. The row of another system matches every build.
func (c comparison) find(name, build string, w loop.Workload) *row {
	for _, r := range c {
		if r.Name == name && (r.Build == build || r.Build == "") && r.Workload == w {
			return r
		}
	}
	return nil
}

// row returns the row of a subject, which it adds if necessary.
func (c *comparison) row(u *subject, w loop.Workload) *row {
	r := c.find(u.name, u.build, w)
	if r == nil {
		r = &row{Name: u.name, Build: u.build, Workload: w}
		*c = append(*c, r)
	}
	return r
}

func (r *row) summarize() {
	median := func(figure func(turn) float64) float64 { return medianOfTurns(r.Turns, figure) }
	r.Total.speed = speedOf(loop.Sample{PerSecond: median(turn.rate), Latencies: r.latencies})
	r.Total.cost = cost{time.Duration(median(turn.client)), time.Duration(median(turn.server)), time.Duration(median(turn.followers))}
}

func medianOfTurns(turns []turn, figure func(turn) float64) float64 {
	var all []float64
	for _, t := range turns {
		all = append(all, figure(t))
	}
	median, _, _ := estimate(all)
	return median
}

// estimate returns the median of the values, and the interval of the sign test, which contains the true median with
// a confidence of about 95%. With fewer than six values the confidence is lower.
func estimate(values []float64) (median, low, high float64) {
	sorted, n := slices.Sorted(slices.Values(values)), len(values)
	outside := max(0, int((float64(n)-1-1.96*math.Sqrt(float64(n)))/2))
	return (sorted[(n-1)/2] + sorted[n/2]) / 2, sorted[outside], sorted[n-1-outside]
}

// ratio divides a figure by that of another row turn by turn, which removes most of the machine's noise. It returns
// the median with its interval, or "" if there is no other row.
func (r *row) ratio(other *row, figure func(turn) float64) string {
	if other == nil || other == r {
		return ""
	}
	return ratioOfTurns(r.Turns, other.Turns, figure)
}

func ratioOfTurns(turns, others []turn, figure func(turn) float64) string {
	var ratios []float64
	for i, t := range turns {
		ratios = append(ratios, figure(t)/figure(others[i]))
	}
	median, low, high := estimate(ratios)
	return fmt.Sprintf("%.2f (%.2f-%.2f)", median, low, high)
}

// A column is one that a part adds to the table.
type column struct {
	title string
	cell  func(*row) string
}

// commandsColumn is for parts in which the subjects that take turns share no cluster.
func commandsColumn() column {
	return column{"commands/entry", func(r *row) string {
		return fmt.Sprintf("%.1f", float64(r.log.commands)/float64(r.log.entries))
	}}
}

// printTables prints the rows, and then the ratios between the builds. what is the title of the subjects' names.
func (c comparison) printTables(out io.Writer, what string, extra column) {
	t, ratios := table{texts: 3}, table{texts: 3}
	t.add("workload", what, "build", "pairs/s", "p50 ms", "p99 ms", "p99.9 ms", "client µs", "leader µs", "followers µs", extra.title)
	ratios.add("workload", what, "other build", "pairs/s", "p50", "p99 of a turn", "client µs", "leader µs")
	ms := func(d time.Duration) string { return fmt.Sprintf("%.2f", d.Seconds()*1000) }
	us := func(d time.Duration) string { return formatCount(d.Seconds() * 1e6) }
	for _, r := range c {
		w, x := r.Workload.String(), r.Total
		t.add(w, r.Name, r.Build, formatCount(x.PerSecond), ms(x.P50), ms(x.P99), ms(x.P999),
			us(x.Client), us(x.Server), us(x.Followers), extra.cell(r))
		if p := c.find(r.Name, presentBuild, r.Workload); p != nil && p != r {
			ratios.add(w, r.Name, r.Build, p.ratio(r, turn.rate), p.ratio(r, turn.p50), p.ratio(r, turn.p99),
				p.ratio(r, turn.client), p.ratio(r, turn.server))
		}
	}
	fmt.Fprint(out, "Lock latency is in ms, and CPU time per lock/unlock cycle is in µs. Ratios are medians, with 95% confidence intervals.\n\n")
	t.print(out)
	if len(ratios.rows) > 1 {
		fmt.Fprint(out, "The present build divided by the other:\n\n")
		ratios.print(out)
	}
}
