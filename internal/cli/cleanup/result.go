package cleanup

import (
	"strings"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// Limits on the human-readable form of a plan.
const (
	maxPlanLines = 10
	maxExamples  = 3 // per line
)

// A result summarizes what a cleanup has done, or would do.
type result struct {
	DryRun   bool     `json:"dry_run"`
	Complete bool     `json:"complete"`
	Removed  int64    `json:"removed"`
	AtLeast  bool     `json:"at_least,omitempty"` // a call that failed may have removed more
	Left     int64    `json:"left"`
	WhyLeft  string   `json:"why_left,omitempty"`
	Examples []string `json:"examples,omitempty"` // sample names, in a dry run
}

func (d *driver) print(r result, text string) error {
	if r.Left > 0 {
		r.WhyLeft = d.whyLeft
	}
	return d.PrintResult(r, func(t *app.Table) { t.Row(text) })
}

func (d *driver) planText() string {
	var lines []string
	rest := d.planned.Removed
	for _, p := range d.parts {
		n := p.plan.GetRemoved()
		if n == 0 || len(lines) == maxPlanLines {
			continue
		}
		line := "would " + d.verb + " " + display.Counted(n, p.noun) + " " + p.scope
		if names := p.plan.GetExamples(); len(names) > maxExamples {
			line += ", such as " + strings.Join(display.QuoteAll(names[:maxExamples]), ", ")
		} else if len(names) > 0 {
			line += ": " + strings.Join(display.QuoteAll(names), ", ")
		}
		lines, rest = append(lines, line), rest-n
	}
	if rest > 0 {
		lines = append(lines, "would "+d.verb+" "+display.Counted(rest, "more "+d.noun)+", "+display.Count(d.planned.Removed)+" in all")
	}
	if d.planned.Left > 0 {
		lines = append(lines, d.leftText("would leave", "would revoke", d.planned.Left))
	}
	if lines == nil {
		return "found no " + d.noun + " to " + d.verb
	}
	return strings.Join(lines, "\n")
}

func (d *driver) doneText() string {
	text := d.past + " " + display.Counted(d.done.Removed, d.noun)
	if d.done.AtLeast {
		text += ", and possibly more in a request that got no response"
	}
	if d.done.Left > 0 {
		text += "\n" + d.leftText("left", "revoked", d.done.Left)
	}
	if !d.done.Complete {
		text += "\nstopped early; run the command again to finish"
	}
	return text
}

// leftText describes the n items that remain. The text starts with one of two given verbs. It uses the changed
// argument if the task modifies the remaining items, and the unchanged argument otherwise.
func (d *driver) leftText(unchanged, changed string, n int64) string {
	verb := unchanged
	if d.changesLeft {
		verb = changed
	}
	return verb + " " + display.Counted(n, d.noun) + " " + d.whyLeft
}
