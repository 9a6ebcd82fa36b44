package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A SendError reports how far [Chan.SendAll] got. The first Sent values were sent. Of the next Unknown
// values, any prefix might have been sent. The remaining values were not sent.
type SendError struct {
	Sent    int
	Unknown int // 0 unless Err matches [ErrUnknown]
	Err     error
}

func (e *SendError) Error() string {
	if e.Unknown > 0 {
		return fmt.Sprintf("%v (%d sent, and possibly up to %d more)", e.Err, e.Sent, e.Unknown)
	}
	return fmt.Sprintf("%v (%d sent)", e.Err, e.Sent)
}

func (e *SendError) Unwrap() error { return e.Err }

// SendAll sends the values in order, and returns how many it sent. It behaves like calling
// [Chan.SendContext] for each value until the first error, but is much faster because up to 1,024
// values share one commit. It blocks while the channel is full. Other senders' elements can be
// interleaved with the values. To send a slice, use [slices.Values].
//
// Each value is sent exactly once, even across reconnects, and the values sent are always a prefix of
// the input. Any error is a [*SendError] that says where to resume. If a value cannot be encoded or is
// too large, SendAll still sends all the values before it.
//
// The iterator runs on the caller's goroutine, up to about 2,048 values or 512 KiB ahead of what has
// been sent. A value never waits for the iterator to produce the next one. However, SendAll cannot
// return while the iterator is blocked, so an iterator that can block should watch ctx. If the iterator
// ends after ctx is done, the input might be incomplete, so SendAll returns the context's error.
func (ch *Chan[T]) SendAll(ctx context.Context, values iter.Seq[T]) (int, error) {
	if ch.session == nil {
		panicZero("Chan", "NewChan")
	}
	b := &bulkSender{channel: &ch.untypedChan, queue: newSendQueue(), batchSize: core.MaxBatch}
	if err := b.arm(nil).request.invalid; err != nil {
		return 0, &SendError{Err: opError(ch.ref, err)}
	}
	ctx, cancel := context.WithCancel(ctx)
	var sendErr error
	var sending sync.WaitGroup
	sending.Go(func() { sendErr = b.run(ctx) })
	defer sending.Wait()
	defer cancel() // stops the sender if the iterator panics

	encodeErr := ch.encodeAll(ctx, values, b.queue)
	sending.Wait()
	if err := cmp.Or(sendErr, encodeErr); err != nil {
		return b.sent, &SendError{Sent: b.sent, Unknown: b.unknown, Err: err}
	}
	return b.sent, nil
}

// encodeAll adds values to q until they run out, one cannot be encoded, or the sender fails.
func (ch *Chan[T]) encodeAll(ctx context.Context, values iter.Seq[T], q *sendQueue) error {
	defer q.close()
	for v := range values {
		element, err := encode(ch.codec, v)
		if err != nil {
			return opError(ch.ref, err)
		}
		if !q.push(bytes.Clone(element)) { // the iterator or the codec might reuse its buffer
			break
		}
	}
	if ctx.Err() != nil {
		return contextEnded(ctx, ch.ref.String(), nil)
	}
	return nil
}

// maxSingles limits the number of ordinary sends between two attempts to send a batch.
const maxSingles = 32

// A bulkSender sends the elements of one SendAll, with one call in flight at a time.
//
// A batch never waits. If the cluster sends only part of it, the next element goes out as an ordinary
// send, which waits for room or reports the error. The unsent part still takes up space in the log, so
// batches become smaller and less frequent while the channel stays full.
type bulkSender struct {
	channel       *untypedChan
	queue         *sendQueue
	sent, unknown int // see SendError

	batchSize int // maximum number of elements in the next batch
	singles   int // ordinary sends to make before the next batch
	backoff   int // the value that singles was last reset to
}

// run sends elements until the queue is closed and empty, or a send fails.
func (b *bulkSender) run(ctx context.Context) error {
	defer b.queue.close()
	for {
		elements := b.queue.peek(b.batchSize)
		if len(elements) == 0 {
			return nil
		}
		var n int
		var err error
		if len(elements) > 1 && b.singles == 0 {
			n, err = b.sendBatch(ctx, elements)
			b.adapt(n, len(elements))
		} else {
			elements, n, b.singles = elements[:1], 1, max(b.singles-1, 0)
			_, err = selectCase(ctx, selectOptions{}, b.arm(elements[0]))
		}
		if errors.Is(err, ErrUnknown) {
			b.unknown = len(elements)
		}
		if err != nil {
			return err
		}
		b.sent += n
		b.queue.drop(n)
	}
}

// adapt adjusts the batch size and the backoff after the cluster has sent n of the offered elements.
func (b *bulkSender) adapt(n, offered int) {
	switch n {
	case offered:
		b.batchSize, b.backoff = min(2*b.batchSize, core.MaxBatch), 0
	case 0:
		b.batchSize, b.backoff = 2, min(2*b.backoff+1, maxSingles)
	default:
		b.batchSize, b.backoff = 2*n, 1
	}
	b.singles = b.backoff
}

// arm returns the arm of an ordinary send.
func (b *bulkSender) arm(element []byte) *arm {
	cfg := b.channel.cfg
	cfg.priority = 0 // as in SendContext
	return b.channel.sendArm(element, 0, cfg)
}

// sendBatch returns how many of the elements the cluster has sent. A rejected batch is not an error,
// because the ordinary send that follows either succeeds or reports the reason.
func (b *bulkSender) sendBatch(ctx context.Context, elements [][]byte) (n int, err error) {
	ch, s, op := b.channel, b.channel.session, b.channel.ref.String()
	if ctx.Err() != nil {
		return 0, contextEnded(ctx, op, nil)
	}
	span := startWaitSpan(ctx, []*arm{b.arm(nil)})
	defer func() { err = span.end(nil, nil, err) }()
	c := &call{done: make(chan clientsession.Event, 1)}
	batch := &coordv1.SendAll{Name: ch.ref.Name, Capacity: int64(ch.capacity), Codec: ch.codec.Name(), Elements: elements}
	if err := s.startCall(ctx, clientsession.ClassChange, &coordv1.Op{Op: &coordv1.Op_SendAll{SendAll: batch}}, c); err != nil {
		return 0, opError(op, err)
	}
	e, interrupted := s.awaitUntil(ctx, op, c, waitTimers{})
	if interrupted != nil {
		s.endCall(c)
		e = s.awaitCancelled(c, settleTimeout)
	}
	switch out, err := resultOf(op, e); {
	case errors.Is(err, ErrUnknown):
		return 0, errors.Join(interrupted, err)
	case err != nil:
		return 0, interrupted
	case out.GetValue() < 0 || out.GetValue() > int64(len(elements)):
		return 0, opError(op, fmt.Errorf("%w: the cluster reported %d of %d elements as sent", ErrUnknown, out.GetValue(), len(elements)))
	default:
		return int(out.GetValue()), nil
	}
}
