package main

import (
	"fmt"
	"io"
	"slices"
	"time"
)

func (r *speedRow) label() string {
	if r.Build == "" || r.Build == presentBuild {
		return r.System
	}
	return r.System + " " + r.Build
}

// printSpeed prints one line per row. For a peer or another build, it adds the current build's speedup.
func printSpeed(out io.Writer, rows []*speedRow) {
	t := table{texts: 2}
	t.add("case", "system", "ops/s", "ms/op", "coordd's speedup", "entries/op", "nodes µs", "client µs")
	for _, r := range rows {
		var speedup, entries string
		if i := slices.IndexFunc(rows, func(p *speedRow) bool { return p.Case == r.Case && p.Build == presentBuild }); i >= 0 && rows[i] != r {
			speedup = ratioOfTurns(rows[i].Turns, r.Turns, turn.rate)
		}
		rate, nodes, client := medianOfTurns(r.Turns, turn.rate), medianOfTurns(r.Turns, turn.server), medianOfTurns(r.Turns, turn.client)
		if r.System == coorddSystem && nodes > 0 {
			entries = fmt.Sprintf("%.3f", float64(r.Entries)/float64(r.Operations))
		}
		microseconds := func(ns float64) string {
			if ns == 0 {
				return ""
			}
			return formatRate(ns / float64(time.Microsecond))
		}
		t.add(r.Case, r.label(), formatRate(rate), fmt.Sprintf("%.3f", 1000/rate), speedup, entries, microseconds(nodes), microseconds(client))
	}
	fmt.Fprint(out, "Medians of the rounds. The speedup is coordd's rate divided by the row's, with its 95% confidence interval, or its range in fewer\n"+
		"than nine rounds. For latency, ms/op is the median latency and ops/s its inverse. CPU times are per operation.\n\n")
	t.print(out)
}

// formatRate is like formatCount, but keeps the decimals of a small number.
func formatRate(n float64) string {
	if n < 100 {
		return fmt.Sprintf("%.3g", n)
	}
	return formatCount(n)
}
