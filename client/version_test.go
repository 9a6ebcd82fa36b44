package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A manualNode does not tell its version. The test reads its ops, and answers them.
type manualNode struct {
	ops    chan *coordv1.Op
	stream coordv1.SessionService_AttachServer
}

func dialManualNode(t *testing.T, opts ...client.Option) (*manualNode, *client.Client) {
	n := &manualNode{ops: make(chan *coordv1.Op, 100)}
	node := &scripted{stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		n.stream = s
		for {
			req, err := s.Recv()
			if err != nil {
				return err
			}
			for _, op := range req.GetOps().GetOps() {
				n.ops <- op
			}
		}
	}}
	return n, node.dial(t, opts...)
}

// answer returns when the client has handled the answer.
func (n *manualNode) answer(t *testing.T, op *coordv1.Op, code coordv1.Code, slots ...*coordv1.SlotRange) {
	t.Helper()
	outcomes := &coordv1.Outcomes{Outcomes: []*coordv1.Outcome{{Seq: op.GetSeq(), Code: code, Slots: slots}}}
	testenv.Must(t, n.stream.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: outcomes}}))
	synctest.Wait()
}

// callsOfVersion6 returns a call for each path on which the client would send something of that version.
func callsOfVersion6(t *testing.T, c *client.Client) map[string]func() error {
	ctx := t.Context()
	l, ch := c.Limiter("l", 1, 1), client.NewChan[int](c, "c", 1)
	mu, sem := c.Mutex("m", client.WithMinHold(time.Second)), c.Semaphore("s", 1, client.WithGroup("g"))
	once := c.Once("o", client.WithKeep(time.Second))
	never := func(context.Context, client.Token) error { return errors.New("the function ran") }
	panics := func(f func()) func() error {
		return func() error { err, _ := panicOf(f).(error); return err }
	}
	return map[string]func() error{
		"Allow":          panics(func() { l.Allow() }),
		"Reserve":        panics(func() { l.Reserve() }),
		"SetLimit":       panics(func() { l.SetLimit(2) }),
		"Tokens":         panics(func() { l.Tokens() }),
		"Wait":           func() error { return l.Wait(ctx) },
		"Adjust":         func() error { return l.Adjust(ctx, 1) },
		"Delete":         func() error { return c.Delete(ctx, client.KindLimiter, "l") },
		"OnWait":         func() error { return errOf(client.Select(ctx, ch.OnRecv(), l.OnWait(1))) },
		"Lock":           panics(mu.Lock),
		"TryLock":        panics(func() { mu.TryLock() }),
		"RLock":          panics(c.RWMutex("m", client.WithMinHold(time.Second)).RLock),
		"OnLock":         func() error { return errOf(client.Select(ctx, mu.OnLock())) },
		"Acquire":        func() error { return sem.Acquire(ctx, 1) },
		"OnAcquire":      func() error { return errOf(client.Select(ctx, sem.OnAcquire(1), client.Default())) },
		"DoContext":      func() error { return once.DoContext(ctx, never) },
		"TryDoContext":   func() error { return once.TryDoContext(ctx, never) },
		"SendAfter":      func() error { return ch.SendAfter(ctx, 1, time.Second) },
		"SetRetryPolicy": func() error { return ch.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second}) },
		"Redrive":        func() error { return errOf(ch.Redrive(ctx, 0)) },
	}
}

// An old cluster gets nothing but the question for its version. After its upgrade, the client asks once more.
func TestOldClusterGetsNothingNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := dialManualNode(t)
		calls := callsOfVersion6(t, c)
		for name, call := range calls {
			result, op := begin(call), <-n.ops
			n.answer(t, op, coordv1.Code_CODE_INVALID)
			if op.GetRequireVersion().GetVersion() != 6 || len(n.ops) > 0 {
				t.Fatalf("%s has sent %v and %d more ops", name, op, len(n.ops))
			}
			if err := <-result; !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "upgrade all nodes") {
				t.Errorf("%s: %v", name, err)
			}
		}
		for _, ops := range []int{2, 1} {
			result := begin(calls["Wait"])
			for range ops {
				n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
			}
			testenv.Must(t, <-result)
		}
	})
}

// The question for the version does not make a call wait longer than it may.
func TestVersionQuestionKeepsTimeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := dialManualNode(t)
		l, began := c.Limiter("l", 1, 1), time.Now()
		wantEqual(t, "Allow", l.Allow(), false)
		wantEqual(t, "TryLock", c.Mutex("m", client.WithMinHold(time.Hour)).TryLock(), false)
		wantEqual(t, "Wait", l.Wait(within(t, time.Second)), context.DeadlineExceeded)
		after := client.After(time.Second)
		wantEqual(t, "After is chosen", must(client.Select(t.Context(), l.OnWait(1), after))(t) == after, true)
		wantAfter(t, began, 4*time.Second)

		for len(n.ops) > 0 {
			<-n.ops
		}
		allowed := begin(l.Allow)
		time.Sleep(900 * time.Millisecond)
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
		wantEqual(t, "Allow", <-allowed, false)
		wantAfter(t, began, 5*time.Second)
	})
}

func TestLargeCapacity(t *testing.T) {
	const capacity = 65_537
	calls := func(t *testing.T, c *client.Client) []func() error {
		ctx, ch := t.Context(), client.NewChan[int](c, "c", capacity)
		return []func() error{
			func() error { return ch.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second}) },
			func() error { return ch.SendContext(ctx, 1) },
			func() error { return errOf(ch.SendAll(ctx, slices.Values([]int{2}))) },
			func() error { return errOf(ch.RecvAck(ctx)) },
			func() error { return client.NewChan[int](c, "c", 1).Resize(ctx, capacity) },
			func() error { return ch.CloseContext(ctx) },
		}
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		for _, call := range calls(t, cluster.Dial()) {
			testenv.Must(t, call())
		}
	})
	synctest.Test(t, func(t *testing.T) { // an old cluster
		n, c := dialManualNode(t)
		for i, call := range calls(t, c) {
			result, op := begin(call), <-n.ops
			if op.GetRequireVersion().GetVersion() == 6 {
				n.answer(t, op, coordv1.Code_CODE_DONE)
				op = <-n.ops
			}
			n.answer(t, op, coordv1.Code_CODE_INVALID)
			if err := <-result; !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "capacity above 65,536") {
				t.Errorf("call %d: %v", i, err)
			}
		}
	})
}

// In an old cluster Reject keeps the delivery, and Fail gives it back without the reason.
func TestFailInOldCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := dialManualNode(t)
		ch := client.NewChan[string](c, "c", 1, client.WithCodec(client.Raw()))
		received := begin(func() *client.Delivery[string] { return must(ch.RecvAck(t.Context()))(t) })
		n.answer(t, <-n.ops, coordv1.Code_CODE_GRANTED)
		d := <-received
		result := begin(func() error { return d.Reject(t.Context(), nil) })
		n.answer(t, <-n.ops, coordv1.Code_CODE_INVALID)
		wantErr(t, <-result, errors.ErrUnsupported)
		testenv.Must(t, d.Err())
		result = begin(func() error { return errOf(d.Fail(t.Context(), nil)) })
		n.answer(t, <-n.ops, coordv1.Code_CODE_INVALID)
		wantErr(t, <-result, errors.ErrUnsupported)
		if op := <-n.ops; op.GetEnd() == nil || op.GetEnd().GetUnused() {
			t.Errorf("Fail has sent %v", op)
		}
	})
}

// A hold from before the upgrade gets its slots later. A repeated grant does not bring released ones back.
func TestSlotsAfterUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := dialManualNode(t)
		held := begin(func() *client.Hold { return must(c.Semaphore("s", 9).AcquireHold(t.Context(), 3))(t) })
		wait, slots := <-n.ops, &coordv1.SlotRange{First: 4, Count: 3}
		n.answer(t, wait, coordv1.Code_CODE_GRANTED)
		h := <-held
		wantEqual(t, "slots before the upgrade", h.Slots(), nil)
		release := func() error { return h.ReleaseSlots(t.Context(), 5) }
		result := begin(release)
		n.answer(t, <-n.ops, coordv1.Code_CODE_INVALID)
		wantErr(t, <-result, errors.ErrUnsupported)

		n.answer(t, wait, coordv1.Code_CODE_GRANTED, slots)
		wantEqual(t, "slots after the upgrade", h.Slots(), []int{4, 5, 6})
		result = begin(release)
		n.answer(t, <-n.ops, coordv1.Code_CODE_FULL)
		wantErr(t, <-result, client.ErrLimit)
		wantEqual(t, "slots after a refused release", h.Slots(), []int{4, 5, 6})

		result = begin(release)
		n.answer(t, wait, coordv1.Code_CODE_GRANTED, slots)
		wantEqual(t, "slots during the release", h.Slots(), []int{4, 6})
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
		testenv.Must(t, <-result)
	})
}
