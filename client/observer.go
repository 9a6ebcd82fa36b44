package client

import (
	"context"
	"iter"

	coordv1 "coordd.dev/api/coord/v1"
)

// Observe returns an iterator that yields the election's current state, followed by each change in
// order. It resumes automatically after a reconnect. Iteration stops when ctx is done, the client is
// closed, or a permanent error occurs.
//
// Each new leader has a higher term than the previous one. If the leader publishes a new value or the
// election becomes leaderless, the term does not change. The same term can therefore appear in several
// results. After [Leadership.TransferTo], observers see the new leader directly, with no leaderless
// state in between.
//
// When Observe reports a change, Leader.Who contains only the session, name, metadata, note and token.
//
// A slow observer never delays the election. If it falls so far behind that the cluster has discarded
// changes, Observe skips to the current state and reports the gap in Leader.Missed.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		op := "observe " + e.ref().String()
		if err := checkName(e.name); err != nil {
			yield(Leader{}, opError(op, err))
			return
		}
		o := newObserver(e, yield)
		if err := e.session.runWatch(ctx, op, o.run); err != nil {
			yield(Leader{}, err)
		}
	}
}

// An observer converts an election's change events into a sequence of states, and yields each state once.
type observer struct {
	watcher
	yield func(Leader, error) bool

	hasState bool   // whether the last field is set
	last     Leader // the most recently yielded state
	missed   uint64 // number of changes missed since that state was yielded
}

func newObserver(e *Election, yield func(Leader, error) bool) *observer {
	o := &observer{watcher: newWatcher(e.session, e.ref()), yield: yield}
	o.onResponse, o.onHistoryLost = o.handleResponse, func() error {
		o.missed++
		return o.startOver()
	}
	return o
}

func (o *observer) handleResponse(resp *coordv1.WatchResponse) error {
	o.missed += resp.GetSkipped()
	if d := resp.GetPresent(); d != nil {
		now := o.currentState(d)
		same := now.Vacant == o.last.Vacant && now.Term == o.last.Term && now.Value == o.last.Value
		if !o.hasState || !same {
			o.yieldState(now)
		}
	}
	for _, c := range resp.GetChanges() {
		if now, ok := o.afterChange(c); ok && c.GetRevision() > o.revision {
			o.yieldState(now)
		}
	}
	return nil
}

// currentState converts an election's description into a Leader. If there is no leader, the result is
// marked as vacant and describes the previous leader. During a lock delay, the description still names
// that leader. If there is no lock delay, currentState falls back on the last leader that this
// observer saw.
func (o *observer) currentState(d *coordv1.Description) Leader {
	now := leaderFrom(d)
	if !now.Vacant {
		return now
	}
	now = o.last
	if p := holderOf(d); p != nil {
		now = Leader{Value: p.GetValue(), Term: Token(p.GetToken()), Who: holderFrom(p)}
	}
	now.Vacant = true
	return now
}

// afterChange returns the state after a change. The ok result is false if the change did not affect the state.
func (o *observer) afterChange(c *coordv1.ObjectChange) (now Leader, ok bool) {
	switch term := Token(c.GetToken()); c.GetType() {
	case coordv1.ChangeType_CHANGE_TYPE_GRANTED, coordv1.ChangeType_CHANGE_TYPE_PROCLAIMED:
		return leaderInChange(c), true
	case coordv1.ChangeType_CHANGE_TYPE_ENDED, coordv1.ChangeType_CHANGE_TYPE_DELAYED:
		now = o.last
		now.Vacant = true
		// Transferring leadership does not leave the election vacant, because a single log entry
		// removes the old leader and elects its successor.
		transferred := c.GetEndReason() == coordv1.EndReason_END_REASON_TRANSFERRED
		return now, term == o.last.Term && !o.last.Vacant && !transferred
	default: // elections have no other changes
	}
	return Leader{}, false
}

// leaderInChange extracts the leader from a change.
func leaderInChange(c *coordv1.ObjectChange) Leader {
	term := Token(c.GetToken())
	return Leader{Value: c.GetValue(), Term: term, Who: Holder{
		Session:   sessionID(c.GetSessionId()),
		Name:      c.GetWho().GetName(),
		Metadata:  c.GetWho().GetMetadata(),
		Principal: c.GetWho().GetPrincipal(),
		Note:      c.GetNote(),
		Token:     term,
		Count:     c.GetCount(),
	}}
}

func (o *observer) yieldState(now Leader) {
	if o.stopped {
		return
	}
	o.hasState, o.last = true, now
	now.Missed, o.missed = o.missed, 0
	o.stopped = !o.yield(now, nil)
}
