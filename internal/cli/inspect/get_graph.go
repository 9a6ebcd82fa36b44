package inspect

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// maxGraphEdges is the maximum number of wait graph edges to request from a node.
const maxGraphEdges = 4_096

// graphCommand implements "get --graph".
func graphCommand(a *app.App, cmd *cobra.Command, args []string, watch bool) error {
	g := &graphPrinter{App: a, req: &coordv1.GetWaitGraphRequest{Limit: maxGraphEdges}, action: strings.Join(append([]string{"get --graph"}, display.QuoteAll(args)...), " ")}
	switch {
	case watch:
		return app.UsageError(cmd, "--graph and -w cannot be combined")
	case a.Output == app.FormatWide:
		return app.UsageError(cmd, "-o wide does not work with --graph: use table, dot or json")
	case len(args) == 1:
		return app.UsageError(cmd, "--graph requires both KIND and NAME, or neither")
	case len(args) == 2:
		r, err := app.ParseObjectKind(args[0])
		if err != nil {
			return app.ArgError(cmd, err)
		}
		if args[1] == "" {
			return app.UsageError(cmd, "NAME is empty")
		}
		g.req.Kind, g.req.Name = r.Kind, args[1]
	}
	nodes, err := a.OpenNodes()
	if err != nil {
		return err
	}
	defer nodes.Close()
	r, err := fetchWaitGraph(cmd.Context(), nodes, g.action, g.req)
	if err != nil {
		return err
	}
	c := fetchContention(cmd.Context(), nodes, g.action, g.req.GetKind(), g.req.GetName())
	if len(args) == 0 {
		g.deadlocks = c.deadlocks()
	} else if f := (display.Graphs{Contention: c.GetContentionResponse}).Deadlock(&coordv1.Description{Kind: g.req.GetKind(), Name: g.req.GetName()}); f.Cycle != 0 {
		g.deadlocks = []deadlock{{c, f.Cycle}}
	}
	return g.print(r)
}

// fetchWaitGraph fetches the wait graph.
func fetchWaitGraph(ctx context.Context, n *app.Nodes, action string, req *coordv1.GetWaitGraphRequest) (r *coordv1.GetWaitGraphResponse, err error) {
	err = n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		r, err = coordv1.NewInspectServiceClient(conn).GetWaitGraph(ctx, req)
		return err
	})
	return r, err
}

// A graphPrinter prints a wait graph.
type graphPrinter struct {
	*app.App
	req       *coordv1.GetWaitGraphRequest
	action    string
	deadlocks []deadlock
}

// A callID identifies a call in the graph.
type callID struct{ session, seq uint64 }

func (c callID) String() string {
	return display.SessionID(c.session) + "." + strconv.FormatUint(c.seq, 10)
}

func callIDOf(c *coordv1.WaitGraphCall) callID {
	return callID{c.GetParty().GetSessionId(), c.GetSeq()}
}

func fromOf(e *coordv1.WaitGraphEdge) callID { return callID{e.GetFromSessionId(), e.GetFromSeq()} }

func toOf(e *coordv1.WaitGraphEdge) callID { return callID{e.GetToSessionId(), e.GetToSeq()} }

// A waitGraph indexes the calls and edges of a GetWaitGraph response.
type waitGraph struct {
	calls map[callID]*coordv1.WaitGraphCall
	from  map[callID][]*coordv1.WaitGraphEdge // outgoing edges of each call
}

func newWaitGraph(r *coordv1.GetWaitGraphResponse) waitGraph {
	g := waitGraph{map[callID]*coordv1.WaitGraphCall{}, map[callID][]*coordv1.WaitGraphEdge{}}
	for _, c := range r.GetCalls() {
		g.calls[callIDOf(c)] = c
	}
	for _, e := range r.GetEdges() {
		g.from[fromOf(e)] = append(g.from[fromOf(e)], e)
	}
	return g
}

// print prints the graph in the format selected by -o.
func (g *graphPrinter) print(r *coordv1.GetWaitGraphResponse) error {
	v, notes := newGraphJSON(r), graphNotes(r)
	for _, d := range g.deadlocks {
		v.Deadlocks, notes = append(v.Deadlocks, d.waits()), append(notes, d.note(g.App))
	}
	switch g.Output {
	case app.FormatJSON:
		return g.PrintResult(v, nil)
	case app.FormatDot:
		return g.PrintText(graphviz(r, notes))
	}
	var b strings.Builder
	graph := newWaitGraph(r)
	for _, c := range r.GetCalls() {
		if c.GetWaits() {
			g.writeWait(&b, graph, c)
		}
	}
	if len(r.GetCalls()) == 0 {
		b.WriteString("nobody is waiting\n")
	}
	for _, note := range notes {
		b.WriteString(note + "\n")
	}
	return g.PrintText(b.String())
}

// writeWait writes a line for a waiting call, followed by the calls that it is waiting for.
func (g *graphPrinter) writeWait(b *strings.Builder, graph waitGraph, c *coordv1.WaitGraphCall) {
	fmt.Fprintf(b, "%s has waited %s for ", partyCell(g.App, c.GetParty()), display.Duration(c.GetParty().GetFor().AsDuration()))
	for _, o := range c.GetObjects() {
		if set, _, n := display.ShardOf(o.GetName(), c.GetParty().GetNote()); n > 0 && o.GetKind() == coordv1.Kind_KIND_ELECTION {
			fmt.Fprintf(b, "any shard of %s\n", display.Quote(set))
			return
		}
	}
	fmt.Fprintln(b, objectsText(c.GetObjects()))
	for _, e := range graph.from[callIDOf(c)] {
		to := graph.calls[toOf(e)]
		if e.GetType() == coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_AHEAD {
			fmt.Fprintf(b, "  behind %s\n", partyCell(g.App, to.GetParty()))
			continue
		}
		fmt.Fprintf(b, "  %s has been held for %s by %s\n", objectText(e.GetOn()), display.Duration(to.GetParty().GetFor().AsDuration()), partyCell(g.App, to.GetParty()))
		for _, kept := range graph.from[callIDOf(to)] {
			next := graph.calls[toOf(kept)]
			fmt.Fprintf(b, "    until %s gets %s\n", partyCell(g.App, next.GetParty()), objectsText(next.GetObjects()))
		}
	}
}

// graphNotes returns notes about anything that the graph omits.
func graphNotes(r *coordv1.GetWaitGraphResponse) (notes []string) {
	if r.GetCut() {
		notes = append(notes, "the graph is too large to be shown in full: specify a single object")
	}
	if n := r.GetUnsearched(); n > 0 {
		notes = append(notes, display.Plural(int(n), "wait")+" may be deadlocked: the graph was too large to be searched")
	}
	return notes
}

// objectText formats an object's kind and name, along with the source location that requested it, if known.
func objectText(r *coordv1.Ref) string {
	s := display.Kind(r.GetKind()) + " " + display.Quote(r.GetName())
	if at := r.GetSite(); at != "" && !app.IsOwnSite(at) {
		s += " (" + display.Sanitize(at) + ")"
	}
	return s
}

func objectsText(refs []*coordv1.Ref) string {
	words := make([]string, len(refs))
	for i, r := range refs {
		words[i] = objectText(r)
	}
	return strings.Join(words, ", ")
}

// graphviz returns the graph in Graphviz's DOT language. Waiting calls are drawn as boxes, and holds as
// ellipses.
func graphviz(r *coordv1.GetWaitGraphResponse, notes []string) string {
	var b strings.Builder
	b.WriteString("digraph waits {\n\trankdir=LR;\n")
	for _, c := range r.GetCalls() {
		verb, shape := "holds", "ellipse"
		if c.GetWaits() {
			verb, shape = "waits for", "box"
		}
		label := display.Party(c.GetParty()) + "\n" + verb + " " + objectsText(c.GetObjects()) + "\n" + display.Duration(c.GetParty().GetFor().AsDuration())
		fmt.Fprintf(&b, "\t%q [shape=%s, label=%s];\n", callIDOf(c), shape, quoteDot(label))
	}
	for _, e := range r.GetEdges() {
		label := map[coordv1.WaitGraphEdgeType]string{
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_HELD:  objectText(e.GetOn()),
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_AHEAD: "behind",
			coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_KEPT:  "kept until",
		}[e.GetType()]
		fmt.Fprintf(&b, "\t%q -> %q [label=%s];\n", fromOf(e), toOf(e), quoteDot(label))
	}
	for i, note := range notes {
		fmt.Fprintf(&b, "\tnote%d [shape=note, label=%s];\n", i, quoteDot(note))
	}
	b.WriteString("}\n")
	return b.String()
}

// quoteDot quotes a string for Graphviz, which supports fewer escape sequences than Go.
func quoteDot(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(s) + `"`
}

type graphJSON struct {
	Index      string           `json:"index"`
	Calls      []graphCallJSON  `json:"calls"`
	Edges      []graphEdgeJSON  `json:"edges"`
	Cut        bool             `json:"cut"`
	Unsearched string           `json:"unsearched"`
	Deadlocks  [][]deadlockWait `json:"deadlocks,omitempty"`
}

type graphCallJSON struct {
	ID        string    `json:"id"`
	Waits     bool      `json:"waits"`
	Session   string    `json:"session_id"`
	Who       string    `json:"who"`
	Principal string    `json:"principal,omitempty"`
	Note      string    `json:"note,omitempty"`
	For       string    `json:"for"`
	Objects   []refJSON `json:"objects"`
}

type graphEdgeJSON struct {
	Type string  `json:"type"` // held, ahead or kept
	From string  `json:"from"`
	To   string  `json:"to"`
	On   refJSON `json:"on"`
}

type refJSON struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	Site string `json:"site,omitempty"`
}

func newRefJSON(r *coordv1.Ref) refJSON {
	return refJSON{display.Kind(r.GetKind()), r.GetName(), r.GetSite()}
}

func newGraphJSON(r *coordv1.GetWaitGraphResponse) graphJSON {
	v := graphJSON{
		Index: strconv.FormatUint(r.GetIndex(), 10), Cut: r.GetCut(), Unsearched: strconv.FormatUint(r.GetUnsearched(), 10),
		Calls: []graphCallJSON{}, Edges: []graphEdgeJSON{},
	}
	for _, c := range r.GetCalls() {
		p := c.GetParty()
		call := graphCallJSON{
			ID: callIDOf(c).String(), Waits: c.GetWaits(), Session: display.SessionID(c.GetParty().GetSessionId()),
			Who: display.Process(p.GetSessionId(), p.GetWho(), p.GetNote(), p.GetRedis()), Principal: p.GetWho().GetPrincipal(),
			Note: c.GetParty().GetNote(), For: formatMillis(c.GetParty().GetFor().AsDuration()),
			Objects: []refJSON{},
		}
		for _, o := range c.GetObjects() {
			call.Objects = append(call.Objects, newRefJSON(o))
		}
		v.Calls = append(v.Calls, call)
	}
	for _, e := range r.GetEdges() {
		v.Edges = append(v.Edges, graphEdgeJSON{
			enumName(e.GetType().String(), "WAIT_GRAPH_EDGE_TYPE_"), fromOf(e).String(), toOf(e).String(), newRefJSON(e.GetOn()),
		})
	}
	return v
}
