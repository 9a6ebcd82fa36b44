package server

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A call that covers objects of all kinds does not require permission for the optional kinds (see
// core.Kind.Optional), so that older credentials files remain valid. Instead, the functions in this file
// filter the response to remove any kinds that the caller may not read.

// hideInList truncates a list at its first hidden object. Only optional kinds can be hidden, and they
// sort last. Skipping the object would not be enough, because the next page token could reveal its name.
func hideInList(list *machine.ObjectList, hidden []core.Kind) {
	if i := slices.IndexFunc(list.Objects, func(s machine.Summary) bool { return slices.Contains(hidden, s.On.Kind) }); i >= 0 {
		list.Objects, list.More = list.Objects[:i], false
	}
}

// hideInChanges returns the changes of the objects that are not hidden.
func hideInChanges(changes []machine.Change, hidden []core.Kind) []machine.Change {
	if len(hidden) == 0 {
		return changes
	}
	return slices.DeleteFunc(slices.Clone(changes), func(c machine.Change) bool { return slices.Contains(hidden, c.On.Kind) })
}

// hideInGraph removes the names of hidden objects from g, along with the notes of the calls that wait for them.
// Deadlock reports omit the same information.
func hideInGraph(g *machine.WaitGraph, hidden []core.Kind) {
	for i := range g.Calls {
		c := &g.Calls[i]
		for k := range c.Objects {
			if slices.Contains(hidden, c.Objects[k].On.Kind) {
				c.Objects[k], c.Note = machine.ObjectRef{}, ""
			}
		}
	}
	for i := range g.Edges {
		if slices.Contains(hidden, g.Edges[i].On.Kind) {
			g.Edges[i].On = core.Object{}
		}
	}
}
