package channel

import (
	"cmp"
	"iter"

	"coordd.dev/internal/core"
)

// A Queue summarizes a channel's elements for diagnosis and metrics. Times are in Unix milliseconds, and are 0
// if there is no such event or its time is unknown.
type Queue struct {
	Name            string
	Capacity        int64
	Size, SizeLimit int64

	Ready, Running, Delayed, SetAside int64 // numbers of elements

	Failed      int64 // ready, running and delayed elements that have failed before
	DeadLetters int64 // ready elements that are dead letters of other channels

	Oldest      int64 // when the oldest job first became ready
	OldestReady int64 // the same among the ready jobs; neither field considers dead letters
	Finished    int64 // when a receiver last acknowledged an element, or received one without having to
	Stalled     int64 // since when jobs have been ready without any being finished

	LastFailure Failure
}

// Len returns the number of elements that count against the capacity.
func (q *Queue) Len() int64 { return q.Ready + q.Running + q.Delayed + q.SetAside }

// Queues yields the summary of each nonempty channel. The table must not be modified during iteration.
func (t *Table) Queues() iter.Seq[Queue] {
	return func(yield func(Queue) bool) {
		for obj, c := range t.channels.Scan(Named(firstName)) {
			if c.numElements() > 0 && !yield(t.Queue(obj)) {
				return
			}
		}
	}
}

// Queue returns the summary of a channel. It reads all of the channel's elements.
func (t *Table) Queue(obj core.Object) Queue {
	c, _ := t.channels.Get(obj)
	q := Queue{
		Name: obj.Name, Capacity: c.capacity, Size: Size(c.numElements(), c.bytes), SizeLimit: t.sizeLimit(c),
		Ready: c.buffered, Running: c.unacked, Delayed: c.delayed, SetAside: c.aside, Finished: c.finished,
	}
	q.LastFailure, _ = t.failures.Get(obj)
	for at, e := range t.buffered.Scan(firstPosition(c.number)) {
		if at.channel != c.number {
			break
		}
		if q.add(&e, at.failed || e.attempts > 0); e.dead != nil {
			q.DeadLetters++
		}
	}
	if q.OldestReady = q.Oldest; q.OldestReady != 0 && t.tracksJobs { // earlier versions do not record Finished
		q.Stalled = max(q.OldestReady, q.Finished)
	}
	for key, d := range t.deliveries.Scan(deliveryKey{channel: c.number}) {
		if key.channel != c.number {
			break
		}
		q.add(&d.element, d.failed || d.attempts > 1)
	}
	for key, w := range t.withheld.Scan(withheldKey{channel: c.number}) {
		if key.channel != c.number {
			break
		}
		q.add(&w.element, w.failed || w.attempts > 0)
	}
	return q
}

func (q *Queue) add(e *element, failed bool) {
	if failed {
		q.Failed++
	}
	if e.dead == nil && e.since != 0 {
		q.Oldest = min(cmp.Or(q.Oldest, e.since), e.since)
	}
}
