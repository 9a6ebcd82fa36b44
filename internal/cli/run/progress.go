package run

import (
	"context"
	"fmt"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

// A waitProgress tells the user what coordctl waits for, after a second. On a terminal it keeps the
// line up to date. Elsewhere it prints one line, and a second one if the cluster did not answer at
// first.
//
// It also ends the wait after -w. Just before, it asks who holds the object, because the answer then
// contains coordctl's own place in the queue.
type waitProgress struct {
	*runner
	client *client.Client
	giveUp context.CancelCauseFunc
	cancel context.CancelFunc
	done   chan struct{}
	status string // at the end of -w; may be read once done is closed
}

func (r *runner) reportProgress(ctx context.Context, giveUp context.CancelCauseFunc, c *client.Client) *waitProgress {
	ctx, cancel := context.WithCancel(ctx)
	p := &waitProgress{runner: r, client: c, giveUp: giveUp, cancel: cancel, done: make(chan struct{})}
	go p.run(ctx)
	return p
}

// stop ends the reports. If the wait was given up, it returns the status at that time.
func (p *waitProgress) stop() string {
	p.cancel()
	<-p.done
	return p.status
}

func (p *waitProgress) run(ctx context.Context) {
	defer close(p.done)
	limit := app.NewTimer(p.wait)
	defer limit.Stop()
	waiting := ctx
	if p.wait > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, p.wait) // ends when limit fires
		defer cancel()
	}
	next := app.NewTimer(app.QuietPeriod)
	if p.quiet {
		next = app.NewTimer(0)
	}
	defer next.Stop()
	rewrite, printed := app.IsTerminal(p.Stderr), false
	for {
		select {
		case <-ctx.Done():
		case <-limit.C:
			p.status = p.fetchStatus(ctx)
			p.giveUp(errWaitOver)
		case <-next.C:
			status := p.fetchStatus(waiting)
			if waiting.Err() == nil && (status != "" || rewrite || !printed) {
				p.print(status, rewrite)
				printed = true
			}
			if status == "" || rewrite {
				next.Reset(app.QuietPeriod)
			}
			continue
		}
		if rewrite && printed {
			fmt.Fprint(p.Log(), "\r\x1b[K")
		}
		return
	}
}

func (p *waitProgress) print(status string, rewrite bool) {
	if status == "" {
		status = "no response from the cluster"
	}
	line := "coordctl: waiting for " + humanize.Quote(p.claim.Name) + ": " + status + p.TimeoutHint(p.wait > 0)
	if rewrite {
		fmt.Fprint(p.Log(), "\r"+line+"\x1b[K")
		return
	}
	fmt.Fprintln(p.Log(), line)
}

// fetchStatus returns who holds the object and how many waiters are ahead of coordctl, or "" if the
// cluster does not answer.
func (p *waitProgress) fetchStatus(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, min(app.StatusTimeout, p.answerLimit(app.StatusTimeout)))
	defer cancel()
	d, err := p.client.Describe(ctx, p.claim.Kind, p.claim.Name)
	if err != nil {
		return ""
	}
	ahead := d.Waiting // if coordctl does not wait yet
	if ahead > len(d.Waiters) {
		ahead-- // it waits behind those that are listed
	}
	me := p.client.Session().ID
	for i, w := range d.Waiters {
		if w.Session == me {
			ahead = i
			break
		}
	}
	return p.claim.words.statusText(d, ahead)
}
