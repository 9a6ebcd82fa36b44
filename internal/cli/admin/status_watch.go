package admin

import (
	"bytes"
	"cmp"
	"context"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// watchWait is how long status -w waits for the remaining endpoints once any node has responded. It is short,
// so that an endpoint that is down does not delay the others.
const watchWait = time.Second

// A statusWatcher implements status -w. It remembers the members, so that it can show them even while no
// endpoint responds.
type statusWatcher struct {
	*app.App
	targets  []string
	interval time.Duration

	known    []*coordv1.Member // members found by the previous survey
	patience time.Duration     // timeout for the next survey's first response; 0 if no node responded last time
	printed  bool
}

// run refreshes the status until ctx is cancelled. It fails only if no node responds to the first survey.
func (w *statusWatcher) run(ctx context.Context) error {
	return w.UntilReaderGone(ctx, func(ctx context.Context) error {
		tick := time.NewTicker(max(w.interval, 100*time.Millisecond))
		defer tick.Stop()
		for {
			if err := w.show(ctx); err != nil {
				return err
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

func (w *statusWatcher) show(ctx context.Context) error {
	wait := time.Duration(w.Timeout)
	if w.printed {
		wait = watchWait
	}
	nodes := surveyNodes(ctx, w.App, w.targets, cmp.Or(w.patience, w.ConnectTimeout()), wait, w.known)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !w.printed {
		if err := noAnswerFailure("status", nodes, w.targets); err != nil {
			return err
		}
		if err := checkOneCluster(ctx, w.App, "status", nodes[:len(w.targets)]); err != nil {
			return err
		}
	}
	w.known, w.patience = nil, 0
	for _, v := range nodes {
		if v.response != nil {
			w.patience = max(w.patience, watchWait+v.latency)
		}
		if v.member != nil {
			w.known = append(w.known, v.member)
		}
	}
	result := diagnoseCluster(w.App, nodes)
	result.addWarnings(ctx, w.App)
	result.Time = time.Now().Format(time.TimeOnly)
	if w.Output == app.FormatJSON {
		result.Time = time.Now().UTC().Format(time.RFC3339Nano)
		w.printed = true
		return w.PrintJSONLine(result)
	}
	var out bytes.Buffer
	switch {
	case app.IsTerminal(w.Stdout):
		out.WriteString("\x1b[H\x1b[2J")
	case w.printed:
		out.WriteString("\n")
	}
	w.printed = true
	_ = app.WriteTable(&out, func(t *app.Table) { writeStatus(t, &result) }) // writes to a buffer cannot fail
	return w.PrintText(out.String())
}
