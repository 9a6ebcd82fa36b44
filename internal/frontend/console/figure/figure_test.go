package figure

import (
	"encoding/xml"
	"errors"
	"fmt"
	"html/template"
	"io"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
)

var badNumber = regexp.MustCompile(`NaN|Inf\b|%!|ZgotmplZ|(width|height)="-`)

// drawn returns a function that checks what holds for every fragment: it is well-formed, has proper numbers, and
// has nothing that the content security policy forbids.
func drawn(t *testing.T) func(template.HTML, error) string {
	return func(h template.HTML, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if bad := badNumber.FindString(string(h)); bad != "" {
			t.Fatalf("the fragment contains %s:\n%s", bad, h)
		}
		for d := xml.NewDecoder(strings.NewReader(string(h))); ; {
			token, err := d.Token()
			if errors.Is(err, io.EOF) {
				return string(h)
			} else if err != nil {
				t.Fatalf("%v:\n%s", err, h)
			}
			element, _ := token.(xml.StartElement)
			if name := element.Name.Local; name == "script" || name == "style" {
				t.Fatalf("the fragment has an element %s", name)
			}
			for _, a := range element.Attr {
				if a.Name.Local == "style" || strings.HasPrefix(a.Name.Local, "on") {
					t.Fatalf("the fragment has an attribute %s", a.Name.Local)
				}
			}
		}
	}
}

func contains(t *testing.T, fragment string, wanted ...string) {
	t.Helper()
	for _, w := range wanted {
		if !strings.Contains(fragment, w) {
			t.Errorf("%q is missing in:\n%s", w, fragment)
		}
	}
}

func TestTextsOfClientsStayText(t *testing.T) {
	const text = "<script>\"' onload=\"x\"&\x00\x1b\n\u202e\u2066\xff</title>"
	w := &coordv1.Who{Name: text, Metadata: map[string]string{"host": text, "pid": text, "address": text}}

	c := typicalContention()
	c.Clients[0].Who, c.Objects[0].Name, c.Edges[0].Note = w, text, text
	c.Clients[1].Who, c.Clients[1].Redis = w, true
	r := refusedDeadlock(2)
	ref := &coordv1.Ref{Name: text, Site: text}
	r.Waits[0] = &coordv1.CycleWait{Who: w, Note: text, Wants: ref, Holds: []*coordv1.Ref{ref}}
	o := object(3, time.Second, time.Second, 2, 1)
	o.History[0].Who, o.History[0].Note = w, text

	for _, fragment := range []string{
		drawn(t)(Contention(c, sampleLinks)), drawn(t)(Refused(r, sampleLinks)), drawn(t)(Timeline(o, sampleLinks)),
	} {
		contains(t, fragment, "&lt;script&gt;&#34;&#39; onload=&#34;x&#34;&amp;������&lt;/title&gt;")
		if strings.ContainsAny(fragment, "\x00\x1b\u202e\u2066") {
			t.Errorf("a control character remains in %q", fragment)
		}
	}
}

func TestNoLinks(t *testing.T) {
	empty := Links{Object: func(coordv1.Kind, string) string { return "" }, Session: func(uint64) string { return "" }}
	for _, links := range []Links{{}, empty} {
		all := drawn(t)(Contention(typicalContention(), links)) + drawn(t)(Refused(refusedDeadlock(2), links)) +
			drawn(t)(Timeline(object(3, time.Second, time.Second, 2, 1), links))
		if strings.Contains(all, "<a ") {
			t.Errorf("there is a link in %s", all)
		}
	}
}

func TestNothingToDraw(t *testing.T) {
	if all := drawn(t)(Contention(nil, Links{})) + drawn(t)(Refused(nil, Links{})) + drawn(t)(Timeline(nil, Links{})); all != "" {
		t.Errorf("got %s, want nothing", all)
	}
	contains(t, drawn(t)(Activity(nil)), "Latest <strong>0</strong>")
}

func TestOddAnswers(t *testing.T) {
	contains(t, drawn(t)(Contention(&coordv1.GetContentionResponse{
		Clients: []*coordv1.ContendingClient{nil, {}},
		Objects: []*coordv1.ContendedObject{nil, {Kind: 99, Name: "x", Holders: -1, Waiting: math.MaxInt64}},
		Edges:   []*coordv1.ContentionEdge{nil, {Client: -1}, {Client: 2}, {Object: -1}, {Object: 2}, {Cycle: 7}, {}, {}},
	}, sampleLinks)), "kind 99 x")
	contains(t, drawn(t)(Refused(&coordv1.RefusedDeadlock{Waits: []*coordv1.CycleWait{nil, {Holds: []*coordv1.Ref{nil}, Skipped: -1}}}, sampleLinks)), "<svg")

	extremes := []int64{math.MinInt64, -1, 0, 1, math.MaxInt64}
	for _, a := range extremes {
		for _, b := range extremes {
			d, at := &durationpb.Duration{Seconds: a}, &timestamppb.Timestamp{Seconds: b}
			contains(t, drawn(t)(Timeline(&coordv1.GetObjectResponse{
				Explanation: &coordv1.ExplainObjectResponse{Description: &coordv1.Description{Holders: []*coordv1.Party{nil, {For: d}}}},
				History:     []*coordv1.PastHold{nil, {Held: d, Ended: at}},
			}, sampleLinks)), "<rect")
			interval := &coordv1.Activity{Start: at, Covered: d, Commits: b, Grants: b, Waiting: b, MeanWait: d, LongestWait: d}
			contains(t, drawn(t)(Activity(&coordv1.GetActivityResponse{Intervals: []*coordv1.Activity{nil, interval, interval}})), "<path")
		}
	}
}

func BenchmarkFigures(b *testing.B) {
	// The large graph has 30 objects, each with a holder, four waiting clients and more.
	var lines []string
	for o := range 30 {
		lines = append(lines, fmt.Sprintf("host-%d holds lock-%d", o/2, o))
		for w := range 4 {
			lines = append(lines, fmt.Sprintf("host-%d waits lock-%d", 5+o*4+w, o))
		}
	}
	large := contention(lines...)
	for _, o := range large.Objects {
		o.Waiting = 100
	}
	typical, dense := typicalContention(), randomContention(rand.New(rand.NewPCG(1, 1)), 30, 60, 240)
	refused, hour := refusedDeadlock(2), activity(120, 1)
	short, long := object(30, time.Second, time.Second, 4, 3), object(200, time.Second, time.Minute, 30, 100)
	for _, c := range []struct {
		name string
		draw func() (template.HTML, error)
	}{
		{"contention/typical", func() (template.HTML, error) { return Contention(typical, sampleLinks) }},
		{"contention/large", func() (template.HTML, error) { return Contention(large, sampleLinks) }},
		{"contention/dense", func() (template.HTML, error) { return Contention(dense, sampleLinks) }},
		{"refused", func() (template.HTML, error) { return Refused(refused, sampleLinks) }},
		{"timeline/typical", func() (template.HTML, error) { return Timeline(short, sampleLinks) }},
		{"timeline/largest", func() (template.HTML, error) { return Timeline(long, sampleLinks) }},
		{"activity", func() (template.HTML, error) { return Activity(hour) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := c.draw(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
