package inspect

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// A displayWatcher implements "describe -w" and "explain -w". It shows an object again whenever the
// object's holders change. On a terminal, it also redraws the screen periodically.
type displayWatcher struct {
	*app.App
	fetch func(ctx context.Context, revision uint64) (rendering, error) // returns the state at revision or later

	shownRevision uint64
	shownState    string
	printedBefore bool
}

// A rendering is one state of the object, ready to be printed.
type rendering struct {
	revision uint64
	json     any
	text     string

	// state summarizes the content, excluding times. It is set only if the content can change without a watch event.
	// If it is set, the state is fetched again on each heartbeat, and printed if the summary has changed.
	state string
}

func (w *displayWatcher) run(ctx context.Context, n *app.Nodes, r app.Resource, name, action string) error {
	req := &coordv1.WatchRequest{Kind: r.Kind, Name: name}
	return n.Watch(ctx, action, req, w.handle)
}

// handle shows the object's current state after a change. It skips changes that the previous output
// already reflects, so a burst of changes produces only one update.
func (w *displayWatcher) handle(ctx context.Context, r *coordv1.WatchResponse, restarted bool) error {
	inPlace := w.Output != app.FormatJSON && app.IsTerminal(w.Stdout)
	changed := restarted || len(r.GetChanges()) > 0 && r.GetRevision() > w.shownRevision
	heartbeat := len(r.GetChanges()) == 0
	if !changed && (!heartbeat || !inPlace && w.shownState == "") {
		return nil
	}
	v, err := w.fetch(ctx, r.GetRevision())
	if err != nil {
		return err
	}
	same := v.state != "" && v.state == w.shownState
	w.shownRevision, w.shownState = v.revision, v.state
	if same && !inPlace {
		return nil
	}
	if inPlace {
		if err := w.PrintText("\x1b[H\x1b[2J"); err != nil {
			return err
		}
	} else if w.printedBefore && w.Output != app.FormatJSON {
		if err := w.PrintText("\n"); err != nil {
			return err
		}
	}
	w.printedBefore = true
	if w.Output == app.FormatJSON {
		return w.PrintJSONLine(v.json)
	}
	return w.PrintText(v.text)
}
