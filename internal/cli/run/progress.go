package run

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// A waitProgress reports what coordctl is waiting for, starting after one second. On a terminal, it keeps a status
// line up to date. Elsewhere it prints one line, and a second one if the cluster did not respond at first.
//
// It also cancels the wait when -w expires. Just before cancelling, it looks up the holder, while coordctl still
// has its position in the queue.
type waitProgress struct {
	*runner
	client *client.Client
	giveUp context.CancelCauseFunc
	cancel context.CancelFunc
	done   chan struct{}
	status string // the object's status when -w expired; safe to read once done is closed
}

func (r *runner) reportProgress(ctx context.Context, giveUp context.CancelCauseFunc, c *client.Client) *waitProgress {
	ctx, cancel := context.WithCancel(ctx)
	p := &waitProgress{runner: r, client: c, giveUp: giveUp, cancel: cancel, done: make(chan struct{})}
	go p.run(ctx)
	return p
}

// stop stops reporting. If -w has expired, it returns the status at that time.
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
		waiting, cancel = context.WithTimeout(ctx, p.wait) // expires at the same time as the limit timer
		defer cancel()
	}
	next := app.NewTimer(app.QuietPeriod)
	if p.quiet {
		next = app.NewTimer(0)
	}
	defer next.Stop()
	line, printed := p.NewStatusLine(p.Log()), false
	for {
		select {
		case <-ctx.Done():
		case <-limit.C:
			p.status, _ = p.fetchStatus(ctx) // if the status is empty, confirmConflict determines why the wait failed
			p.giveUp(errWaitOver)
		case <-next.C:
			status, err := p.fetchStatus(waiting)
			forbidden := errors.Is(err, client.ErrForbidden)
			if forbidden {
				status = p.claim.words.unreportedText()
			}
			if waiting.Err() == nil && (status != "" || line.Enabled() || !printed) {
				p.print(line, cmp.Or(status, "no response from the cluster"), !printed)
				printed = true
			}
			if status == "" || line.Enabled() && !forbidden {
				next.Reset(app.QuietPeriod)
			}
			continue
		}
		if printed {
			line.Clear()
		}
		return
	}
}

func (p *waitProgress) print(line app.StatusLine, status string, first bool) {
	action, hint := "waiting for "+display.Quote(p.claim.Name), p.TimeoutHint(p.wait > 0)
	if !line.Enabled() {
		p.warnf("%s: %s%s", action, status, hint)
		return
	}
	if first && hint != "" { // print the hint separately, because the status line would truncate it
		p.warnf("%s", strings.TrimPrefix(hint, "; "))
	}
	line.Show(action, status)
}

// fetchStatus returns who holds the object and how many waiters are ahead of coordctl.
func (p *waitProgress) fetchStatus(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, min(app.StatusTimeout, p.answerLimit(app.StatusTimeout)))
	defer cancel()
	d, err := p.claim.describe(ctx, p.client)
	if err != nil {
		return "", err
	}
	ahead := d.Waiting // correct if coordctl is not in the queue yet
	if ahead > len(d.Waiters) {
		ahead-- // the list is truncated, so assume that coordctl is the last of the unlisted waiters
	}
	me := p.client.Session().ID
	for i, w := range d.Waiters {
		if w.Session == me {
			ahead = i
			break
		}
	}
	return p.claim.words.statusText(d, ahead), nil
}
