package load

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// A channelSeries is a kind of channel that all processes use one after the other: first "channel/few/0"
// until a worker closes it, then "channel/few/1", and so on. So channels are often closed while others
// use them, and no channel gets too many operations to check.
type channelSeries struct {
	name     string // such as "channel/few"
	capacity int
	ack      bool // receivers acknowledge the elements
}

// contains reports whether an object is a channel of the series.
func (s channelSeries) contains(object string) bool {
	i := strings.LastIndexByte(object, '/')
	return i >= 0 && object[:i] == s.name
}

// elementsPerWorker is how often a worker sends on a channel before it closes the channel.
const elementsPerWorker = 15

func channelWorkloadSeries() []channelSeries {
	return []channelSeries{
		{name: "channel/unbuffered"},
		{name: "channel/small", capacity: 3},
		{name: "channel/large", capacity: 20},
		{name: "channel/ack", capacity: 8, ack: true},
	}
}

// channelWorkload uses channels without a buffer, with a buffer, and with acknowledgement.
func channelWorkload() Workload {
	return Workload{
		Name: "channel", Threads: 3,
		About: "Workers send and receive elements, acknowledge some of them, and close the channels. Each element must arrive " +
			"exactly once and in order, a channel must not exceed its capacity, and nothing may be sent on a closed channel.",
		Run: func(ctx context.Context, w *Worker) {
			var users []*channelUser
			for _, s := range channelWorkloadSeries() {
				users = append(users, newChannelUser(w, s))
			}
			w.repeat(ctx, func(ctx context.Context) {
				ctx, cancel := w.waitContext(ctx)
				defer cancel()
				users[w.Rand.IntN(len(users))].step(ctx)
			})
		},
		Final: func(ctx context.Context, w *Worker) error { return finishChannels(ctx, w, channelWorkloadSeries()) },
		Check: func(ops []*history.Op) []Verdict {
			return withCoverage("channel", ops, checkChannels(channelWorkloadSeries(), ops),
				"elements received", "channels closed", "redeliveries", "channels full")
		},
	}
}

// The Value of an operation that neither sent nor received an element.
const (
	closedResult = "closed" // the channel is closed, and for a receive also empty
	busyResult   = "busy"   // a try found the channel full, or empty
)

// A channelUser is a worker's position in a series. It records these operations:
//
//	send, trysend     N is the priority; the element is the ID of the operation
//	recv, tryrecv     Value is the element
//	recvack           Value; N is the attempt; Token; Overdue
//	ack, nack         Parent is the recvack; LastValid
//	close             no other fields
//	len               N is the number of elements in the channel
//
// Found tells whether the operation did what it is named after. If not, Value is closedResult or busyResult.
// Except for ack and nack, Session is set if the whole operation took place in one session.
type channelUser struct {
	channelSeries
	w      *Worker
	number int
	sent   int // elements of this worker in the current channel
	ch     *client.Chan[string]
}

func newChannelUser(w *Worker, s channelSeries) *channelUser {
	u := &channelUser{channelSeries: s, w: w, number: -1}
	u.next()
	return u
}

// next moves on to the next channel of the series.
func (u *channelUser) next() {
	u.number++
	u.sent = 0
	u.ch = client.NewChan[string](u.w.Client, u.object(), u.capacity)
}

func (u *channelUser) object() string { return fmt.Sprintf("%s/%d", u.name, u.number) }

// step uses the channel in one of several ways.
func (u *channelUser) step(ctx context.Context) {
	switch n := u.w.Rand.IntN(20); {
	case u.sent >= elementsPerWorker:
		u.closeAndAdvance(ctx)
	case n < 6:
		u.send(ctx, 0)
	case n < 8:
		u.send(ctx, 1)
	case n < 10:
		u.sent++
		u.record(history.Op{Verb: "trysend"}, func(o *history.Op) error { return u.ch.TrySendContext(ctx, string(o.ID)) })
	case u.ack:
		u.receiveAndAck(ctx, u.w.randomTime(2*u.w.Pace))
	case n < 12:
		u.receive(ctx, "tryrecv", u.ch.TryRecvContext)
	default:
		u.receive(ctx, "recv", u.ch.RecvContext)
	}
}

// record records an operation and its result. If the channel turns out to be closed, the user moves on to
// the next one.
func (u *channelUser) record(o history.Op, call func(o *history.Op) error) *history.Op {
	o.Object = u.object()
	done, _ := u.w.record(o, func(o *history.Op) error {
		session := u.w.Client.Session().ID
		err := call(o)
		if u.w.Client.Session().ID == session {
			o.Session = string(session)
		}
		switch {
		case errors.Is(err, client.ErrClosed):
			o.Value = closedResult
			return nil
		case errors.Is(err, client.ErrBusy):
			o.Value = busyResult
			return nil
		}
		o.Found = err == nil && o.Value != closedResult
		return err
	})
	if done.Value == closedResult && done.Verb != "close" {
		u.next()
	}
	return done
}

func (u *channelUser) send(ctx context.Context, priority int) {
	u.sent++
	u.record(history.Op{Verb: "send", N: int64(priority)}, func(o *history.Op) error {
		if priority == 0 {
			return u.ch.SendContext(ctx, string(o.ID))
		}
		return u.ch.SendPriority(ctx, string(o.ID), priority)
	})
}

func (u *channelUser) receive(ctx context.Context, verb string, call func(context.Context) (string, bool, error)) *history.Op {
	return u.record(history.Op{Verb: verb}, func(o *history.Op) error {
		v, ok, err := call(ctx)
		if o.Value = v; err == nil && !ok {
			o.Value = closedResult
		}
		return err
	})
}

// receiveAndAck receives an element, keeps it for a while, and acknowledges it. Sometimes it returns the
// element instead.
func (u *channelUser) receiveAndAck(ctx context.Context, d time.Duration) *history.Op {
	var delivery *client.Delivery[string]
	received := u.record(history.Op{Verb: "recvack"}, func(o *history.Op) (err error) {
		if delivery, err = u.ch.RecvAck(ctx); err == nil {
			u.w.describeDelivery(o, delivery)
		}
		return err
	})
	if !received.Found {
		return received
	}
	lastValid := keep(ctx, delivery, d)
	ctx, cancel := u.w.releaseContext(ctx)
	defer cancel()
	verb, end := "ack", delivery.Ack
	if u.w.Rand.IntN(8) == 0 {
		verb, end = "nack", delivery.Nack
	}
	o := history.Op{Object: received.Object, Verb: verb, Parent: received.ID, LastValid: lastValid}
	_, _ = u.w.record(o, func(*history.Op) error { return end(ctx) })
	return received
}

// describeDelivery completes the record of a recvack.
func (w *Worker) describeDelivery(o *history.Op, d *client.Delivery[string]) {
	o.Value, o.N, o.Token = d.Value, int64(d.Attempt), uint64(d.Token())
	s := w.Client.Session() // a later session if d is already lost
	o.Overdue = time.Until(s.Deadline) < s.TTL/2 || d.Err() != nil
}

func (u *channelUser) close(ctx context.Context) *history.Op {
	return u.record(history.Op{Verb: "close"}, func(*history.Op) error { return u.ch.CloseContext(ctx) })
}

// closeAndAdvance moves to the next channel only once the current one is closed, because drain stops at an open one.
func (u *channelUser) closeAndAdvance(ctx context.Context) {
	if u.close(ctx).Outcome == history.OK {
		u.next()
	}
}

// finishChannels receives all elements that are left in some series, and closes the last channel of each.
func finishChannels(ctx context.Context, w *Worker, series []channelSeries) error {
	for _, s := range series {
		u := newChannelUser(w, s)
		for ; ; u.next() { // drain can stop at a closed channel if its receive times out
			if err := u.drain(ctx); err != nil {
				return err
			}
			o := u.close(ctx)
			if o.Found {
				break
			}
			if o.Value != closedResult {
				return fmt.Errorf("close the last channel %s: %s%s", o.Object, o.Value, o.Error)
			}
		}
		if err := u.drain(ctx); err != nil { // the channel must report that it is closed
			return err
		}
	}
	return nil
}

// drain receives all remaining elements. The workload uses a sequence of channels, and moves to the
// next one when the current one is closed. drain follows that sequence until it reaches a channel that
// is empty and still open. If a client died without acknowledging an element, drain waits until that
// client's session expires and the element is redelivered.
func (u *channelUser) drain(ctx context.Context) error {
	for ctx.Err() == nil {
		if !u.ack {
			if u.receive(ctx, "tryrecv", u.ch.TryRecvContext).Value == busyResult {
				return nil
			}
			continue
		}
		short, cancel := context.WithTimeout(ctx, 10*u.w.Pace)
		received := u.receiveAndAck(short, 0)
		cancel()
		if received.Found || received.Value == closedResult {
			continue
		}
		n := u.record(history.Op{Verb: "len"}, func(o *history.Op) error {
			n, err := u.ch.LenContext(ctx)
			o.N = int64(n)
			return err
		})
		if n.Found && n.N == 0 {
			return nil
		}
	}
	return fmt.Errorf("drain %s: %w", u.object(), context.Cause(ctx))
}
