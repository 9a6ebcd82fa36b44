package main

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/client"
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
	limit := newTimer(p.wait)
	defer limit.Stop()
	waiting := ctx
	if p.wait > 0 {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, p.wait) // ends when limit fires
		defer cancel()
	}
	next := newTimer(quietPeriod)
	if p.quiet || p.follow { // it is normal for a worker to wait for elements
		next = newTimer(0)
	}
	defer next.Stop()
	rewrite, printed := isTerminal(p.stderr), false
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
				next.Reset(quietPeriod)
			}
			continue
		}
		if rewrite && printed {
			fmt.Fprint(p.stderr, "\r\x1b[K")
		}
		return
	}
}

func (p *waitProgress) print(status string, rewrite bool) {
	if status == "" {
		status = "no answer from the cluster"
	}
	line := "coordctl: waiting for " + humanize.Quote(p.claim.name) + ": " + status + p.timeoutHint(p.wait > 0)
	if rewrite {
		fmt.Fprint(p.stderr, "\r"+line+"\x1b[K")
		return
	}
	fmt.Fprintln(p.stderr, line)
}

// fetchStatus returns who holds the object and how many waiters are ahead of coordctl, or "" if the
// cluster does not answer.
func (p *waitProgress) fetchStatus(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, min(statusTimeout, p.answerLimit(statusTimeout)))
	defer cancel()
	d, err := p.client.Describe(ctx, clientKinds()[p.claim.kind], p.claim.name)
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
	switch {
	case d.Kind == client.KindLimiter:
		return tokensText(d, ahead) + tokenWaitText(d, ahead)
	case d.Delayed > 0:
		return nothingReadyText(d)
	}
	return p.claim.holderText(d.Holders, ahead)
}

// timeoutHint returns a hint for users who gave --timeout and meant -w, because flock(1) calls it so.
func (a *app) timeoutHint(limited bool) string {
	if !a.timeoutSet || limited {
		return ""
	}
	d := humanize.Duration(time.Duration(a.timeout))
	return "; --timeout " + d + " limits only the answers of the cluster: to give up after " + d + ", use -w " + d
}
