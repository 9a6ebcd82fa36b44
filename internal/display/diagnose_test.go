package display

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

// Session 1 holds lock a and waits for b. Session 2 holds b and waits for c.
func TestDiagnoseFollowsBothGraphs(t *testing.T) {
	const lock = coordv1.Kind_KIND_LOCK
	minute, hour := durationpb.New(time.Minute), durationpb.New(time.Hour)
	holder := &coordv1.Party{SessionId: 1, For: minute}
	declared := &coordv1.GetWaitGraphResponse{
		Calls: []*coordv1.WaitGraphCall{
			{Party: holder, Seq: 1, Objects: []*coordv1.Ref{{Kind: lock, Name: "a"}}},
			{Party: holder, Seq: 2, Objects: []*coordv1.Ref{{Kind: lock, Name: "b"}}, Waits: true},
		},
		Edges: []*coordv1.WaitGraphEdge{{Type: coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_KEPT, FromSessionId: 1, FromSeq: 1, ToSessionId: 1, ToSeq: 2}},
	}
	for _, c := range []struct {
		name, want string
		edit       func(*Graphs)
	}{
		{"without lineage", "b c", func(*Graphs) {}},
		{"in both graphs", "b c", func(g *Graphs) { g.Waits = declared }},
		{"only the wait graph is readable", "b", func(g *Graphs) { g.Waits, g.Contention = declared, nil }},
		{"neither graph is readable", "", func(g *Graphs) { g.Contention = nil }},
		{"short wait", "", func(g *Graphs) { g.Contention.Edges[0].For = durationpb.New(time.Millisecond) }},
		{"idle worker", "b", func(g *Graphs) {
			g.Contention.Objects[1].Kind, g.Contention.Edges[2].For = coordv1.Kind_KIND_CHAN, hour
		}},
		{"behind a deadlock", "deadlock b c", func(g *Graphs) { g.Contention.Edges[2].Cycle = 1 }},
	} {
		g := Graphs{Names: func(r []*coordv1.Ref) string { return r[0].GetName() }, Contention: &coordv1.GetContentionResponse{
			Clients: []*coordv1.ContendingClient{{SessionId: 1}, {SessionId: 2}},
			Objects: []*coordv1.ContendedObject{{Kind: lock, Name: "b"}, {Kind: lock, Name: "c"}},
			Edges:   []*coordv1.ContentionEdge{{For: minute}, {Client: 1, Holds: true, For: minute}, {Client: 1, Object: 1, For: minute}},
		}}
		c.edit(&g)
		var got []string
		d := &coordv1.Description{Kind: lock, Name: "a", Holders: []*coordv1.Party{holder}}
		for _, f := range Diagnose(&coordv1.ExplainObjectResponse{Description: d}, g) {
			if f.WaitsFor != nil {
				got = append(got, f.WaitsFor.GetName())
			} else if f.Cycle != 0 {
				got = append(got, "deadlock")
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
