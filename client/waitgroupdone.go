package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
)

// When a session ends, the cluster subtracts its unfinished tasks from the counter. The program might still finish
// those tasks and call Done, which would then complete the tasks of another process. The client therefore counts the
// tasks that it adds in each session, and does not send Done for lost ones.
//
// The client's count is only an upper bound, because other processes can complete its tasks. After losing a session,
// the client therefore asks the cluster how many tasks were lost, and ignores at most that many Done calls. It stops
// ignoring them once Wait has reported the loss. Ignoring a Done that is meant for another process's task would block
// Wait forever.

// A taskCount is the number of tasks that the client added with Add in one session and has not
// completed itself.
type taskCount struct {
	lease   *lease
	n       int
	checked bool // the session has ended, and n is at most the number of lost tasks
}

// ownTasks has the task counts of each wait group, at most one per session.
type ownTasks struct {
	mu     sync.Mutex
	byName recentGroups[[]taskCount]
}

// update calls f with the named group's count for the lease l.
func (o *ownTasks) update(name string, l *lease, f func(*taskCount)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	counts := o.byName.get(name)
	i := slices.IndexFunc(counts, func(c taskCount) bool { return c.lease == l })
	if i < 0 {
		i, counts = len(counts), append(counts, taskCount{lease: l})
	}
	if f(&counts[i]); counts[i].n == 0 {
		counts = slices.Delete(counts, i, i+1)
	}
	if o.byName.remove(name); len(counts) > 0 {
		o.byName.put(name, counts)
	}
}

func (o *ownTasks) add(name string, l *lease, n int) {
	o.update(name, l, func(c *taskCount) { c.n += min(n, math.MaxInt-c.n) })
}

// take subtracts up to n tasks from the count for the lease l, and returns how many it subtracted.
func (o *ownTasks) take(name string, l *lease, n int) int {
	o.update(name, l, func(c *taskCount) {
		n = min(n, c.n)
		c.n -= n
	})
	return n
}

// forget drops the named group's count for the lease l, and those of all sessions that have ended.
func (o *ownTasks) forget(name string, l *lease) {
	o.take(name, l, math.MaxInt)
	for _, c := range o.lost(name, l) {
		o.take(name, c.lease, math.MaxInt)
	}
}

// lost returns the named group's counts for the sessions that have ended, except that of current.
func (o *ownTasks) lost(name string, current *lease) []taskCount {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(o.byName.get(name)), func(c taskCount) bool { return c.lease == current || !c.lease.ended() })
}

// completeTasks implements Add with the delta -n. It completes the tasks of the current session first,
// then the lost ones, and then those of other clients.
func (wg *WaitGroup) completeTasks(ctx context.Context, op string, n int) error {
	s, name := wg.session, wg.ref.Name
	if err := checkName(name); err != nil {
		return opError(op, err)
	}
	for {
		in, err := s.awaitLease(ctx, op)
		if err != nil {
			return err
		}
		if err := wg.checkLostTasks(ctx, op, in); errors.Is(err, errSessionOver) {
			continue
		} else if err != nil {
			return err
		}
		own, lost := s.tasks.take(name, in, n), 0
		for _, c := range s.tasks.lost(name, in) {
			lost += s.tasks.take(name, c.lease, n-own-lost)
		}
		if n -= lost; n == 0 && lost > 0 {
			return nil
		}
		r := s.rounds.get(name)
		out, err := s.invokeInSession(ctx, op, in, wg.addOp(-n), s.refusal(ctx))
		if err != nil && !errors.Is(err, ErrUnknown) {
			s.tasks.add(name, in, own)
		}
		switch {
		case errors.Is(err, ErrInvalid):
			return opError(op, fmt.Errorf("%w: negative counter", ErrInvalid))
		case !errors.Is(err, errSessionOver):
			wg.forgetIfDone(r, out)
			return err
		}
	}
}

// checkLostTasks lowers the task count of each earlier session to the number of tasks that the cluster subtracted. It
// reads that number from the cluster's history. If the read fails and the current session has ended too, the likely
// cause is an outage, so checkLostTasks returns errSessionOver. If the read fails while the session is still alive,
// it logs a warning and continues without the history.
func (wg *WaitGroup) checkLostTasks(ctx context.Context, op string, current *lease) error {
	s := wg.session
	for _, c := range s.tasks.lost(wg.ref.Name, current) {
		if c.checked {
			continue
		}
		lost, err := wg.countLostTasks(ctx, op, c.lease)
		if ctx.Err() != nil {
			return contextEnded(ctx, op, nil)
		}
		if err != nil && current.ended() {
			return errSessionOver
		}
		first := false
		s.tasks.update(wg.ref.Name, c.lease, func(c *taskCount) { first, c.n, c.checked = c.n > 0 && !c.checked, min(c.n, lost), true })
		switch logger := s.cfg.network.logger.With("object", wg.ref.String()); {
		case !first:
		case err != nil:
			logger.Warn("cannot tell whether tasks were lost with their session, so Done might complete another client's task", "err", err)
		case lost > 0:
			logger.Warn("tasks were lost with their session; ignoring one Done for each until Wait reports the loss", "tasks", min(c.n, lost))
		}
	}
	return nil
}

// countLostTasks returns how many tasks the session of the lease l is known to have lost.
func (wg *WaitGroup) countLostTasks(ctx context.Context, op string, l *lease) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, wg.session.cfg.ttl)
	defer cancel()
	err = wg.session.newLoop(op).do(ctx, func() error {
		loss, err := wg.findLoss(ctx, l, historyForDone)
		if loss != nil {
			n = max(1, int(loss.GetCount())) // older clusters do not record the number
		}
		return err
	})
	return n, err
}
