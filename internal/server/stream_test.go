package server_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// These tests are about the streams of sessions, which package stream serves.

func TestUnlockGrantsToNextWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		held := a.mustLock("x")
		blocked := b.send(lockOp("x"))
		awaitWaiters(t, n.replica, lockObject("x"), 1)
		a.wantOutcome(a.send(endOp(held.GetSeq())), coordv1.Code_CODE_DONE)
		if token := b.wantOutcome(blocked, coordv1.Code_CODE_GRANTED).GetToken(); token <= held.GetToken() {
			t.Errorf("the waiter got token %d, want more than %d", token, held.GetToken())
		}
	})
}

// A session has one stream. A later one ends the earlier one, and gets its outcomes again.
func TestLaterStreamEndsEarlier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		held := a.mustLock("x")
		old := *a
		if attached := a.reattach(held.GetSeq()); attached.GetLastSeq() != held.GetSeq() {
			t.Errorf("the last seq is %d, want %d", attached.GetLastSeq(), held.GetSeq())
		}
		old.wantStreamEnd(coordv1.Reason_REASON_OLD_EPOCH)
		if again := a.wantOutcome(held.GetSeq(), coordv1.Code_CODE_GRANTED); again.GetToken() != held.GetToken() {
			t.Errorf("the token is %d on the first stream and %d on the second", held.GetToken(), again.GetToken())
		}
		a.wantOutcome(a.send(noopOp()), coordv1.Code_CODE_DONE)
	})
}

func TestMachineEndsStream(t *testing.T) {
	type testCase struct {
		action func(*node, *streamClient)
		reason coordv1.Reason
	}
	runEach(t, map[string]testCase{
		"skipped seq": {func(_ *node, a *streamClient) { a.seq++; a.send(noopOp()) }, coordv1.Reason_REASON_GAP},
		"leave": {func(_ *node, a *streamClient) {
			a.wantOutcome(a.send(leaveOp()), coordv1.Code_CODE_DONE)
		}, coordv1.Reason_REASON_SESSION_OVER},
		"revoked": {func(n *node, a *streamClient) {
			if err := n.revoke(a.id, true); err != nil {
				n.t.Fatal(err)
			}
		}, coordv1.Reason_REASON_SESSION_OVER},
		"replaced by another session": {func(n *node, a *streamClient) {
			b := &streamClient{t: n.t, service: n.sessions, instance: a.instance, epoch: a.epoch}
			if _, err := b.attach(&coordv1.Attach{
				Ttl: durationpb.New(testTTL), ReplacesId: a.id, ReplacesSecret: a.secret(),
			}); err != nil {
				n.t.Fatal(err)
			}
		}, coordv1.Reason_REASON_SESSION_OVER},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		test.action(n, a)
		a.wantStreamEnd(test.reason)
	})
}

// If an operator revokes a session, its client is asked to release its holds until its lease ends.
func TestRevokedSessionIsRecalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		held := a.mustLock("x").GetSeq()
		if err := n.revoke(a.id, false); err != nil {
			t.Fatal(err)
		}
		a.wantOutcome(held, coordv1.Code_CODE_RECALLED)
		info := a.wantStreamEnd(coordv1.Reason_REASON_SESSION_OVER)
		if info.GetMetadata()["revoked"] != "true" {
			t.Errorf("the metadata are %v, want revoked", info.GetMetadata())
		}
	})
}

func TestAttachRefused(t *testing.T) {
	type testCase struct {
		change func(*coordv1.Attach)
		reason coordv1.Reason
	}
	const invalid = coordv1.Reason_REASON_INVALID
	runEach(t, map[string]testCase{
		"no secret":        {func(a *coordv1.Attach) { a.Secret = nil }, invalid},
		"long secret":      {func(a *coordv1.Attach) { a.Secret = make([]byte, 17) }, invalid},
		"no instance":      {func(a *coordv1.Attach) { a.Instance = 0 }, invalid},
		"no epoch":         {func(a *coordv1.Attach) { a.Epoch = 0 }, invalid},
		"no TTL":           {func(a *coordv1.Attach) { a.Ttl = nil }, invalid},
		"TTL 0":            {func(a *coordv1.Attach) { a.Ttl = durationpb.New(0) }, invalid},
		"negative TTL":     {func(a *coordv1.Attach) { a.Ttl = durationpb.New(-time.Second) }, invalid},
		"TTL too short":    {func(a *coordv1.Attach) { a.Ttl = durationpb.New(499 * time.Millisecond) }, invalid},
		"TTL too long":     {func(a *coordv1.Attach) { a.Ttl = durationpb.New(24*time.Hour + 1) }, invalid},
		"malformed TTL":    {func(a *coordv1.Attach) { a.Ttl = &durationpb.Duration{Seconds: 10, Nanos: -5} }, invalid},
		"long description": {func(a *coordv1.Attach) { a.Who = &coordv1.Who{Name: strings.Repeat("x", 4096)} }, invalid},
		"overlapping ranges": {func(a *coordv1.Attach) {
			a.Wanted = []*coordv1.SeqRange{{First: 5, Last: 6}, {First: 6, Last: 9}}
		}, invalid},
		"empty range": {func(a *coordv1.Attach) { a.Wanted = []*coordv1.SeqRange{{First: 2, Last: 1}} }, invalid},
		"resumes and replaces": {func(a *coordv1.Attach) {
			a.SessionId, a.ReplacesId, a.ReplacesSecret = 1, 2, make([]byte, 16)
		}, invalid},
		"replaces without secret":     {func(a *coordv1.Attach) { a.ReplacesId = 2 }, invalid},
		"session that never existed":  {func(a *coordv1.Attach) { a.SessionId = 99 }, coordv1.Reason_REASON_SESSION_OVER},
		"session of another client":   {func(a *coordv1.Attach) { a.SessionId = 1 }, coordv1.Reason_REASON_NOT_YOURS},
		"epoch of the present stream": {func(a *coordv1.Attach) { a.SessionId, a.Instance, a.Secret[0] = 1, 1, 1 }, coordv1.Reason_REASON_OLD_EPOCH},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		if a := n.newStreamClient(1); a.id != 1 {
			t.Fatalf("the first session has the id %d, want 1", a.id)
		}
		stream, err := n.sessions.Attach(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		attach := &coordv1.Attach{Secret: make([]byte, 16), Instance: 7, Epoch: 1, Ttl: durationpb.New(testTTL)}
		test.change(attach)
		if err := stream.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: attach}}); err != nil {
			t.Fatal(err)
		}
		_, err = stream.Recv()
		wantReason(t, err, test.reason)
		t.Log(err)
	})
}

// Two clients with the same instance and epoch attach at the same time. The second one is refused.
func TestConcurrentAttachRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		unblock := n.engine.block()
		first := make(chan error, 1)
		go func() {
			_, err := tryStreamClient(t, n.sessions, 5, testTTL)
			first <- err
		}()
		synctest.Wait()
		_, err := tryStreamClient(t, n.sessions, 5, testTTL)
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
		unblock()
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

// An op with an invalid argument is refused, but uses up its seq, and the stream continues.
func TestInvalidOpUsesItsSeq(t *testing.T) {
	arm := func(kind coordv1.Kind, name string, count, limit int64) *coordv1.Op {
		return waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{{Kind: kind, Name: name, Count: count, Limit: limit}}})
	}
	limited := func(change func(*coordv1.Wait)) *coordv1.Op {
		op := lockOp("x")
		change(op.GetWait())
		return op
	}
	many := make([]*coordv1.Arm, 1025)
	for i := range many {
		many[i] = &coordv1.Arm{Kind: coordv1.Kind_KIND_LOCK, Name: fmt.Sprintf("l%04d", i)}
	}
	lock, sem := coordv1.Kind_KIND_LOCK, coordv1.Kind_KIND_SEMAPHORE
	ops := map[string]*coordv1.Op{
		"empty name":          lockOp(""),
		"name of 257 bytes":   lockOp(strings.Repeat("x", 257)),
		"name of a megabyte":  lockOp(strings.Repeat("x", 1<<20-100)),
		"control character":   lockOp("a\x07b"),
		"no kind":             arm(coordv1.Kind_KIND_UNSPECIFIED, "x", 1, 0),
		"unknown kind":        arm(257, "x", 1, 0),
		"0 permits":           arm(sem, "s", 0, 3),
		"negative permits":    arm(sem, "s", -1, 3),
		"permits above limit": arm(sem, "s", 4, 3),
		"negative limit":      arm(sem, "s", 1, -3),
		"no arms":             waitOp(&coordv1.Wait{}),
		"1,025 arms":          waitOp(&coordv1.Wait{Arms: many, Commit: coordv1.Commit_COMMIT_ALL}),
		"unknown commit":      limited(func(w *coordv1.Wait) { w.Commit = 256 + 1 }),
		"long note":           limited(func(w *coordv1.Wait) { w.Note = strings.Repeat("n", 4097) }),
		"negative wait limit": limited(func(w *coordv1.Wait) {
			w.WaitLimit = durationpb.New(-1)
		}),
		"huge wait limit": limited(func(w *coordv1.Wait) {
			w.WaitLimit = &durationpb.Duration{Seconds: math.MaxInt64}
		}),
		"long lock-delay": limited(func(w *coordv1.Wait) { w.LockDelay = durationpb.New(25 * time.Hour) }),
		"resize to 0":     {Op: &coordv1.Op_Resize{Resize: &coordv1.Resize{Name: "s"}}},
		"end of itself":   endOp(2),
		"no op":           {},
		"one of two arms invalid": waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{
			{Kind: lock, Name: "ok"}, {Kind: lock, Name: ""},
		}}),
	}
	runEach(t, ops, func(t *testing.T, op *coordv1.Op) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		a.wantOutcome(a.send(noopOp()), coordv1.Code_CODE_DONE)
		a.wantOutcome(a.send(op), coordv1.Code_CODE_INVALID)
		a.mustLock("x")
	})
}

// An invalid frame ends its stream, but neither the session nor other streams.
func TestInvalidFrame(t *testing.T) {
	runEach(t, map[string]*coordv1.AttachRequest{
		"empty":         {},
		"second Attach": {Frame: &coordv1.AttachRequest_Attach{Attach: &coordv1.Attach{}}},
		"too many ops":  opsFrame(noopOps(16<<10 + 1)...),
		"invalid range": {Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{
			Acknowledged: []*coordv1.SeqRange{{First: 0, Last: 1}},
		}}},
	}, func(t *testing.T, frame *coordv1.AttachRequest) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		a.sendFrame(frame)
		a.wantStreamEnd(coordv1.Reason_REASON_INVALID)
		b.mustLock("x")
		a.reattach()
	})
}

// rawCodec sends bytes instead of messages.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) ([]byte, error) {
	data, ok := v.([]byte)
	if !ok {
		return nil, errors.New("not bytes")
	}
	return data, nil
}

func (rawCodec) Unmarshal([]byte, any) error { return nil }

// Bytes that are no message end their stream, with an error of gRPC, but no other.
func TestMalformedMessage(t *testing.T) {
	type testCase struct {
		bytes []byte
		code  codes.Code
	}
	runEach(t, map[string]testCase{
		"not protobuf": {[]byte{0xff, 0xff, 0xff}, codes.Internal},
		// Ops with a Describe whose name is not UTF-8.
		"not UTF-8": {[]byte{0x12, 0x07, 0x0a, 0x05, 0x32, 0x03, 0x12, 0x01, 0xff}, codes.Internal},
		"too large": {make([]byte, 2<<20+1), codes.ResourceExhausted},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		b := n.newStreamClient(1)
		stream, err := n.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true},
			coordv1.SessionService_Attach_FullMethodName, grpc.ForceCodec(rawCodec{}))
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.SendMsg(test.bytes); err != nil {
			t.Fatal(err)
		}
		var response []byte
		if err := stream.RecvMsg(&response); status.Code(err) != test.code {
			t.Errorf("the stream ended with %v, want %v", err, test.code)
		}
		b.mustLock("x")
	})
}

func TestStreamWithoutAttachTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		begin := time.Now()
		stream, err := n.sessions.Attach(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = stream.Recv()
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
		if d := time.Since(begin); d != 10*time.Second {
			t.Errorf("the stream ended after %v, want 10s", d)
		}
	})
}

// A client that sends nothing more still gets the outcomes of the ops that do not wait.
func TestHalfClosedStreamGetsOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		unblock := n.engine.block()
		first := a.send(lockOp("x"), lockOp("y"))
		a.send(lockOp("x")) // has to wait
		if err := a.stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		unblock()
		a.wantOutcome(first, coordv1.Code_CODE_GRANTED)
		a.wantOutcome(first+1, coordv1.Code_CODE_GRANTED)
		if o, err := a.receive(); !errors.Is(err, io.EOF) {
			t.Errorf("after the last outcome the stream has %v, %v, want its end", o, err)
		}
	})
}

func TestOutcomesComeOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		const frames, each = 4, 8 << 10
		go func() {
			for range frames {
				a.send(noopOps(each)...)
			}
		}()
		for seq := range uint64(frames * each) {
			a.wantOutcome(seq+1, coordv1.Code_CODE_DONE)
		}
	})
}

// The ops of one frame go into several entries if they are too much work for one (rule H4).
func TestHeavyFrameTakesSeveralEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		const ops = 8 << 10
		before := n.engine.numEntries()
		a.send(noopOps(ops)...)
		for seq := range uint64(ops) {
			a.wantOutcome(seq+1, coordv1.Code_CODE_DONE)
		}
		if entries := n.engine.numEntries() - before; entries < 4 {
			t.Errorf("%d ops took %d entries, want at least 4", ops, entries)
		}
	})
}

// A client that sends ops, but does not read their outcomes, loses its stream. Other clients are not
// delayed.
func TestUnreadOutcomesEndStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		var sender sync.WaitGroup
		sender.Go(func() { // until the server has ended the stream
			// Each outcome takes 48 bytes in the outbox of the stream. Up to 10 frames do not count: 8 are in
			// the windows of gRPC, and the handler is sending the rest.
			for range 56 {
				a.send(noopOps(16 << 10)...)
			}
		})
		synctest.Wait()
		b.wantOutcome(b.send(noopOp()), coordv1.Code_CODE_DONE)
		a.wantStreamEnd(coordv1.Reason_REASON_OVERLOADED)
		sender.Wait()
		a.reattach()
	})
}

// If a command of a stream fails, the stream ends. The client attaches again, learns which ops were
// lost, and sends them again.
func TestFailedCommandEndsStream(t *testing.T) {
	runEach(t, map[string]error{"unknown outcome": raftstore.ErrUnknown, "not leader": raftstore.ErrNotLeader}, func(t *testing.T, err error) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		held := a.mustLock("x").GetSeq()
		n.engine.failNext(err)
		lost := a.send(lockOp("y"))
		a.wantStreamEnd(coordv1.Reason_REASON_NO_LEADER)
		time.Sleep(time.Second) // until the log tries again in this term
		attached := a.reattach(held, lost)
		a.wantOutcome(held, coordv1.Code_CODE_GRANTED)
		if attached.GetLastSeq() != held {
			t.Fatalf("the last seq is %d, want %d", attached.GetLastSeq(), held)
		}
		a.seq = held
		a.mustLock("y")
	})
}

// Too many ops end their stream, but the session can always attach again to release something.
func TestOverloadEndsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(_ *server.Config, c *raftstore.Config) { c.MaxUncommittedBytes = 4 << 10 })
		a := n.newStreamClient(1)
		a.mustLock("x")
		unblock := n.engine.block()
		for range 3 {
			ops := make([]*coordv1.Op, 600)
			for i := range ops {
				ops[i] = lockOp("y")
			}
			a.send(ops...)
		}
		a.wantStreamEnd(coordv1.Reason_REASON_OVERLOADED)
		attached := make(chan error, 1)
		go func() {
			_, err := a.attach(&coordv1.Attach{SessionId: a.id})
			attached <- err
		}()
		synctest.Wait()
		unblock()
		if err := <-attached; err != nil {
			t.Error(err)
		}
	})
}
