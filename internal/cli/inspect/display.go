package inspect

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// A displayWatcher carries out describe -w and explain -w. It shows an object again after each change
// of its holders. On a terminal it rewrites the screen, also when nothing has changed.
type displayWatcher struct {
	*app.App
	fetch func(ctx context.Context, revision uint64) (display, error) // returns the present state, not older than revision

	shownRevision uint64
	printedBefore bool
}

// A display is one state of the object, ready to be printed.
type display struct {
	revision uint64
	json     any
	text     string
}

func (w *displayWatcher) run(ctx context.Context, n *app.Nodes, r app.Resource, name, action string) error {
	req := &coordv1.WatchRequest{Kind: r.Kind, Name: name}
	return (&watcher{app: w.App, nodes: n, action: action, req: req, handle: w.handle}).run(ctx)
}

// handle shows the present state. It ignores changes that the last state contains already, so that
// several changes in a row are shown once.
func (w *displayWatcher) handle(ctx context.Context, r *coordv1.WatchResponse, restarted bool) error {
	inPlace := w.Output != app.FormatJSON && app.IsTerminal(w.Stdout)
	changed := restarted || len(r.GetChanges()) > 0 && r.GetRevision() > w.shownRevision
	if !changed && !inPlace {
		return nil
	}
	v, err := w.fetch(ctx, r.GetRevision())
	if err != nil {
		return err
	}
	w.shownRevision = v.revision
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
