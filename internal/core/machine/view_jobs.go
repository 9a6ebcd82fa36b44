package machine

import (
	"iter"
	"math"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
)

// Queues yields the channels that have elements. It reads all elements.
func (v view) Queues() iter.Seq[channel.Queue] { return v.m.channels.Queues() }

// A Queue summarizes a channel's elements, and the calls that hold them or wait for them.
type Queue struct {
	channel.Queue

	Senders, Receivers int64 // waiting calls
	BackingOff         int64 // the waiting receivers that let all others go first, as workers do after a failure
	LongestRunning     int64 // age of the oldest delivery, in nanoseconds
	Now                int64 // the view's wall-clock time, in Unix milliseconds
}

// Queue summarizes a channel. It reads all of the channel's elements, holders and waiters.
func (v view) Queue(on core.Object) Queue {
	q := Queue{Queue: v.m.channels.Queue(on), Now: v.m.wallTime()}
	for id := range v.m.channels.Holders(on) {
		h, _ := v.m.sessions.Hold(id)
		q.LongestRunning = max(q.LongestRunning, int64(v.m.clock-h.Since))
	}
	var lastID core.ID
	var lastSide core.Side
	for id, arm := range v.m.queues.Arms(on) {
		w, _ := v.m.queues.Get(id)
		a := &w.Arms[arm]
		if a.On != on {
			break
		}
		if id == lastID && a.Side == lastSide { // another arm of the same select
			continue
		}
		if lastID, lastSide = id, a.Side; a.Side == core.SideSend {
			q.Senders++
		} else if q.Receivers++; w.Place(arm).Priority == math.MinInt32 {
			q.BackingOff++
		}
	}
	return q
}

// A Job describes a channel's element.
type Job struct {
	channel.Job

	Age    time.Duration // time since Job.Since; 0 if unknown
	DueIn  time.Duration // for a delayed job
	Worker *Party        // for a running job
}

// Jobs yields a channel's elements, starting at a cursor.
func (v view) Jobs(on core.Object, from channel.Cursor) iter.Seq[Job] {
	return func(yield func(Job) bool) {
		for element := range v.m.channels.Jobs(on, from) {
			j := Job{Job: element}
			if j.Since != 0 {
				j.Age = time.Duration(max(v.m.wallTime()-j.Since, 0)) * time.Millisecond
			}
			if j.State == channel.Delayed {
				j.DueIn = time.Duration(max(j.Due()-v.m.clock, 0))
			}
			if j.State == channel.Running {
				h, _ := v.m.sessions.Hold(j.Holder())
				j.Worker = new(v.m.newParty(j.Holder(), h.Options, h.Since))
				j.Worker.Token = h.Token + core.Token(j.Index)
			}
			if !yield(j) {
				return
			}
		}
	}
}
