package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

// The wait graph contains only the dependencies that calls declare, and the cluster rejects calls that
// would form a cycle in it. This file reports all other cycles, using the same GetContention response as
// the console and top.

// A contention is one node's graph of clients and objects. The zero value is an empty graph.
type contention struct{ *coordv1.GetContentionResponse }

// fetchContention returns the largest contention graph that covers the named object and that the user may
// read. If name is empty, it returns the graph of all objects. The graph is empty if no node responds.
func fetchContention(ctx context.Context, n *app.Nodes, action string, kind coordv1.Kind, name string) (c contention) {
	scopes := []*coordv1.GetContentionRequest{{}}
	if team, _, ok := strings.Cut(name, "/"); ok {
		scopes = append(scopes, &coordv1.GetContentionRequest{Prefix: team + "/"})
	}
	if name != "" {
		scopes = append(scopes, &coordv1.GetContentionRequest{Kind: kind, Prefix: name[:strings.LastIndexByte(name, '/')+1]},
			&coordv1.GetContentionRequest{Kind: kind, Prefix: name})
	}
	_ = n.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		for _, scope := range scopes {
			r, err := coordv1.NewOverviewServiceClient(conn).GetContention(ctx, scope)
			if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_FORBIDDEN {
				continue
			}
			found := contention{r}
			hasIt := found.index(kind, name) >= 0
			if hasIt || c.GetContentionResponse == nil {
				c = found
			}
			if hasIt || r.GetCycles() == 0 || r.GetContended() == int64(len(r.GetObjects())) { // a narrower graph would add nothing
				return err
			}
		}
		return nil
	})
	return c
}

// index returns an object's index in the graph, or -1.
func (c contention) index(kind coordv1.Kind, name string) int32 {
	return int32(slices.IndexFunc(c.GetObjects(), func(o *coordv1.ContendedObject) bool { return o.GetKind() == kind && o.GetName() == name }))
}

func (c contention) edges(keep func(*coordv1.ContentionEdge) bool) []*coordv1.ContentionEdge {
	return slices.DeleteFunc(slices.Clone(c.GetEdges()), func(e *coordv1.ContentionEdge) bool { return !keep(e) })
}

// A deadlock is a cycle of clients, or the part of it that the user may read.
type deadlock struct {
	contention
	cycle int32
}

// deadlocks returns all cycles of the graph.
func (c contention) deadlocks() (all []deadlock) {
	for _, e := range c.GetEdges() {
		if d := (deadlock{c, e.GetCycle()}); d.cycle != 0 && !slices.Contains(all, d) {
			all = append(all, d)
		}
	}
	return all
}

// calls returns the cycle's holds if holds is true, and its waits otherwise.
func (d deadlock) calls(holds bool) []*coordv1.ContentionEdge {
	return d.edges(func(e *coordv1.ContentionEdge) bool { return e.GetCycle() == d.cycle && e.GetHolds() == holds })
}

func (d deadlock) client(e *coordv1.ContentionEdge) string {
	c := d.GetClients()[e.GetClient()]
	return display.Holder(e.GetSessionId(), c.GetWho(), e.GetNote(), c.GetRedis())
}

func (d deadlock) object(e *coordv1.ContentionEdge) *coordv1.Ref {
	o := d.GetObjects()[e.GetObject()]
	return &coordv1.Ref{Kind: o.GetKind(), Name: o.GetName()}
}

// deadlockWait is the JSON form of one waiting call in a deadlock.
type deadlockWait struct {
	Session string   `json:"session_id"`
	On      refJSON  `json:"on"`
	HeldBy  []string `json:"held_by,omitempty"` // sessions in the cycle
	Text    string   `json:"text"`
}

func (d deadlock) waits() (all []deadlockWait) {
	for _, e := range d.calls(false) {
		w := deadlockWait{Session: display.SessionID(e.GetSessionId()), On: newRefJSON(d.object(e))}
		w.Text = fmt.Sprintf("%s has waited %s for %s", d.client(e), display.Duration(e.GetFor().AsDuration()), objectText(d.object(e)))
		before := ", held by "
		for _, h := range d.calls(true) {
			if h.GetObject() == e.GetObject() {
				w.HeldBy = append(w.HeldBy, display.SessionID(h.GetSessionId()))
				w.Text, before = w.Text+before+d.client(h), " and "
			}
		}
		all = append(all, w)
	}
	return all
}

// release returns a command line that revokes one hold in the cycle, preferably a hold on the object with
// the given index. It returns "" if the graph contains none of the cycle's holds.
func (d deadlock) release(a *app.App, object int32) string {
	holds := d.calls(true)
	if len(holds) == 0 {
		return ""
	}
	h := holds[max(0, slices.IndexFunc(holds, func(e *coordv1.ContentionEdge) bool { return e.GetObject() == object }))]
	e, on := &explainer{App: a}, d.object(h)
	if !grantedInTurn(on.GetKind()) || strings.HasPrefix(on.GetName(), "-") {
		return e.revokeCommand(h.GetSessionId())
	}
	return e.unlockCommandLine(on.GetKind(), on.GetName(), h.GetSessionId())
}

// note returns a description of the deadlock, to be printed below a graph.
func (d deadlock) note(a *app.App) string {
	s := "DEADLOCK: these clients are waiting for each other in a cycle and will remain blocked unless a call times out or another thread releases a hold"
	for _, w := range d.waits() {
		s += "\n  " + w.Text
	}
	if command := d.release(a, -1); command != "" {
		s += "\n  to break the cycle, revoke one hold: " + command
	}
	return s
}

// addDeadlock explains how a deadlock affects an object, and how to resolve it.
func (e *explainer) addDeadlock(x *explanation, of *coordv1.Description, d *deadlock) {
	object := d.index(of.GetKind(), of.GetName())
	if slices.ContainsFunc(d.calls(false), func(e *coordv1.ContentionEdge) bool { return e.GetObject() == object }) {
		x.addf("It is part of a deadlock: clients are waiting for each other in a cycle.")
	} else {
		x.addf("A holder is blocked by a deadlock: clients are waiting for each other in a cycle.")
	}
	x.Deadlock = d.waits()
	for _, w := range x.Deadlock {
		x.addf("%s.", w.Text)
	}
	x.addf("The deadlock will persist unless one of these calls times out or another thread releases a hold.")
	if x.Command = d.release(e.App, object); x.Command != "" {
		x.addf("Stop one of these clients, or revoke one hold: %s", x.Command)
	}
	x.addf("To prevent deadlocks, make all programs acquire these objects in the same order, or together in one call.")
}
