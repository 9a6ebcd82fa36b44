package figure

import (
	"cmp"
	"html/template"
	"slices"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

const (
	maxLanes = 12 // any further clients share one additional lane

	// Widths in percent of a lane.
	thinBar     = 0.35 // a narrower bar is drawn with a fixed width, so that it stays visible
	labelledBar = 16   // a bar of this width has room for its duration

	// maxAge limits all ages, so that sums of them cannot overflow.
	maxAge = 50 * 365 * 24 * time.Hour
)

// A barKind is the kind of a bar. Its value is the suffix of the bar's CSS class.
type barKind string

const (
	pastHold    barKind = "past"
	lostHold    barKind = "lost"
	failedHold  barKind = "failed"
	presentHold barKind = "held"
	presentWait barKind = "wait"
)

// A bar represents one hold or one waiting call on the timeline.
type bar struct {
	Kind        barKind
	Title, Text string
	Outline     template.HTMLAttr
	Middle, End template.HTMLAttr

	from, to time.Duration // how long ago the bar begins and ends
}

// A lane is one row of the timeline, with the bars of one client.
type lane struct {
	Client, Link string
	Summary      string // for screen readers
	Bars         []*bar
}

// Timeline draws a chart with one row per client. It shows when each client held an object, and which
// clients are holding it or waiting for it now. The result is empty if there is nothing to draw.
func Timeline(r *coordv1.GetObjectResponse, links Links) (template.HTML, error) {
	lanes := timelineLanes(r, links)
	if len(lanes) == 0 {
		return "", nil
	}
	var bars []*bar
	for _, l := range lanes {
		bars = append(bars, l.Bars...)
	}
	scale := newTimeScale(bars)
	has := map[string]bool{}
	for _, b := range bars {
		b.place(scale)
		has[string(b.Kind)] = true
	}
	return render("timeline", struct {
		Lanes    []*lane
		Ticks    []tick
		Sections []sectionLabel
		Has      map[string]bool
	}{lanes, scale.ticks(), scale.sectionLabels(), has})
}

func timelineLanes(r *coordv1.GetObjectResponse, links Links) []*lane {
	var lanes []*lane
	byClient := map[string]*lane{}
	add := func(session uint64, who *coordv1.Who, redis bool, note string, b *bar) {
		client := display.Holder(session, who, "", redis)
		l := byClient[client]
		if l == nil {
			l = &lane{Client: client}
			lanes, byClient[client] = append(lanes, l), l
		}
		if l.Link == "" && (b.Kind == presentHold || b.Kind == presentWait) { // The session of a past hold may be gone.
			l.Link = links.session(session)
		}
		if note != "" {
			b.Title += ": " + display.Sanitize(note)
		}
		l.Bars = append(l.Bars, b)
	}
	present := func(parties []*coordv1.Party, kind barKind, verb string) {
		for _, p := range parties {
			age := clampAge(p.GetFor().AsDuration())
			add(p.GetSessionId(), p.GetWho(), p.GetRedis(), p.GetNote(), &bar{Kind: kind, Title: verb + duration(age), from: age})
		}
	}
	// Only the first maxLanes clients get their own lanes. Add a limited number of holders and waiters first, so that a
	// long queue leaves some lanes for past holds.
	d := r.GetExplanation().GetDescription()
	holders, waiters := min(len(d.GetHolders()), maxLanes/2), min(len(d.GetWaiters()), maxLanes/3)
	present(d.GetHolders()[:holders], presentHold, "Has held for ")
	present(d.GetWaiters()[:waiters], presentWait, "Has waited for ")
	for _, h := range r.GetHistory() {
		add(h.GetSessionId(), h.GetWho(), display.LooksLikeRedis(h.GetWho()), h.GetNote(), pastBar(d.GetKind(), h, r.GetNow().AsTime()))
	}
	present(d.GetHolders()[holders:], presentHold, "Has held for ")
	present(d.GetWaiters()[waiters:], presentWait, "Has waited for ")
	return limitLanes(lanes)
}

func clampAge(d time.Duration) time.Duration { return min(max(d, 0), maxAge) }

func pastBar(kind coordv1.Kind, h *coordv1.PastHold, now time.Time) *bar {
	held, ended := clampAge(h.GetHeld().AsDuration()), clampAge(now.Sub(h.GetEnded().AsTime()))
	verb, reason := display.Ending(kind, h.GetEndReason())
	b := &bar{Kind: pastHold, Title: "Held for " + duration(held) + ", " + verb + " " + ago(ended), from: ended + held, to: ended}
	if reason != "" {
		b.Title += " (" + reason + ")"
	}
	switch h.GetEndReason() {
	case coordv1.EndReason_END_REASON_EXPIRED, coordv1.EndReason_END_REASON_REPLACED, coordv1.EndReason_END_REASON_REVOKED:
		b.Kind = lostHold
	default:
		if verb == display.Unacknowledged {
			b.Kind = failedHold
		}
	}
	return b
}

// limitLanes keeps the first maxLanes lanes and merges the rest into one. It sorts the lanes by client name, so that
// they do not move when the holder changes.
func limitLanes(lanes []*lane) []*lane {
	own := len(lanes)
	if own > maxLanes+1 {
		own = maxLanes
		others := &lane{Client: display.Counted(int64(len(lanes)-own), "other client")}
		for _, l := range lanes[own:] {
			for _, b := range l.Bars {
				b.Title = l.Client + ". " + b.Title
			}
			others.Bars = append(others.Bars, l.Bars...)
		}
		lanes = append(lanes[:own], others)
	}
	slices.SortFunc(lanes[:own], func(a, b *lane) int { return cmp.Compare(a.Client, b.Client) })
	order := []barKind{pastHold, presentHold, failedHold, lostHold, presentWait}
	for _, l := range lanes {
		slices.SortStableFunc(l.Bars, func(a, b *bar) int {
			return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), cmp.Compare(b.from, a.from))
		})
		l.Summary = summarize(l.Bars)
		// All wait bars end at the current time, so the longest one covers the others.
		l.Bars = slices.CompactFunc(l.Bars, func(a, b *bar) bool { return a.Kind == presentWait && b.Kind == presentWait })
	}
	return lanes
}

func (b *bar) place(scale timeScale) {
	left, right := scale.x(b.from), scale.x(b.to)
	if right-left < thinBar {
		b.Outline = attributes(`x="%.2f%%" width="3"`, min(left, 99.7))
	} else {
		b.Outline = attributes(`x="%.2f%%" width="%.2f%%"`, left, right-left)
	}
	if right-left >= labelledBar {
		b.Text, b.Middle = duration(b.from-b.to), attributes(`x="%.2f%%"`, (left+right)/2)
	}
	if b.Kind == lostHold {
		b.End = attributes(`x="%.2f%%"`, right)
	}
}

func summarize(bars []*bar) string {
	count, longest := map[barKind]int64{}, map[barKind]time.Duration{}
	for _, b := range bars {
		count[b.Kind]++
		longest[b.Kind] = max(longest[b.Kind], b.from-b.to)
	}
	var facts []string
	for _, k := range []struct {
		kind barKind
		noun string
	}{{presentHold, "current hold"}, {presentWait, "waiting call"}, {pastHold, "past hold"}, {failedHold, display.Unacknowledged + " job"}, {lostHold, "lost hold"}} {
		if n := count[k.kind]; n == 1 {
			facts = append(facts, display.Counted(n, k.noun)+" of "+duration(longest[k.kind]))
		} else if n > 1 {
			facts = append(facts, display.Counted(n, k.noun)+" of up to "+duration(longest[k.kind]))
		}
	}
	return strings.Join(facts, ", ")
}
