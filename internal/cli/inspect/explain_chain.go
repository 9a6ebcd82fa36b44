package inspect

import (
	"context"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// maxChain is how many waits waitChain follows.
const maxChain = 8

// waitChain explains why an object with waiters is not released yet: its holder waits for another
// object, whose holder may wait in turn. It returns nothing if the node does not answer, and for a shard,
// whose waiters would take any other one too.
func (e *explainer) waitChain(ctx context.Context, d *coordv1.Description) (sentences []string) {
	if _, _, shards := humanize.ShardOfObject(d, nil); shards > 0 || d.GetWaiting() == 0 || !grantedInTurn(d.GetKind()) {
		return nil
	}
	r, err := fetchWaitGraph(ctx, e.nodes, e.action, &coordv1.GetWaitGraphRequest{Kind: d.GetKind(), Name: d.GetName(), Limit: maxGraphEdges})
	if err != nil || len(r.GetCalls()) == 0 {
		return nil
	}
	g := newWaitGraph(r)
	seen := map[callID]bool{}
	for at := callIDOf(r.GetCalls()[0]); len(seen) < maxChain; {
		hold, next := g.blockedHold(at)
		if next == nil || seen[callIDOf(next)] {
			break
		}
		at = callIDOf(next)
		seen[at] = true
		s := fmt.Sprintf("%s stays held until %s gets %s, for which it has waited %s", capitalize(objectsText(hold.GetObjects())),
			humanize.Party(next.GetParty()), objectsText(next.GetObjects()), humanize.Duration(next.GetParty().GetFor().AsDuration()))
		if holder := g.holderOf(at); holder != nil {
			s += "; that is held by " + humanize.Party(holder.GetParty())
		}
		sentences = append(sentences, s+".")
	}
	for _, note := range graphNotes(r) {
		sentences = append(sentences, capitalize(note)+".")
	}
	return sentences
}

// blockedHold returns the first hold for which a call waits and whose holder waits too, with the wait
// of that holder. It returns nil if there is none.
func (g waitGraph) blockedHold(wait callID) (hold, next *coordv1.WaitGraphCall) {
	for _, e := range g.from[wait] {
		for _, kept := range g.from[toOf(e)] {
			if kept.GetType() == coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_KEPT {
				return g.calls[toOf(e)], g.calls[toOf(kept)]
			}
		}
	}
	return nil, nil
}

// holderOf returns the first hold for which a call waits, or nil if there is none.
func (g waitGraph) holderOf(wait callID) *coordv1.WaitGraphCall {
	for _, e := range g.from[wait] {
		if e.GetType() == coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_HELD {
			return g.calls[toOf(e)]
		}
	}
	return nil
}
