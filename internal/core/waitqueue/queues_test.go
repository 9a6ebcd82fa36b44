package waitqueue_test

import (
	"errors"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
)

var (
	alice = core.ID{Session: 1, Seq: 1}
	bob   = core.ID{Session: 2, Seq: 1}
	carol = core.ID{Session: 3, Seq: 1}

	db   = core.Object{Kind: core.Lock, Name: "db"}
	jobs = core.Object{Kind: core.Channel, Name: "jobs"}
)

// Alice, Bob and Carol wait for a lock. They are served in the order in which they came.
func TestFirstComeFirstServed(t *testing.T) {
	q := waitqueue.New()
	wait(&q, alice, 0, lock(db))
	wait(&q, bob, 0, lock(db))
	wait(&q, carol, 0, lock(db))
	wantOrder(t, &q, db, "alice bob carol")

	if left := remove(&q, bob); left != "" {
		t.Errorf("Bob was second, but headLeft was called for %s", left)
	}
	if left := remove(&q, alice); left != "lock db" {
		t.Errorf("Alice was first, but headLeft was called for %q", left)
	}
	wantOrder(t, &q, db, "carol")
}

// Carol comes last, but is served first, because her priority is higher.
func TestHigherPriorityIsServedFirst(t *testing.T) {
	q := waitqueue.New()
	wait(&q, alice, 0, lock(db))
	wait(&q, bob, 0, lock(db))
	wait(&q, carol, 1, lock(db))
	wantOrder(t, &q, db, "carol alice bob")
}

// Bob waits for a lock or a job, whichever comes first. When he gets one of them, he leaves both
// queues. He was at the head of one queue, so only that one has a new head to try.
func TestSelectLeavesAllQueues(t *testing.T) {
	q := waitqueue.New()
	wait(&q, alice, 0, lock(db))
	wait(&q, bob, 0, lock(db), receive(jobs))
	wait(&q, carol, 0, receive(jobs))
	wantOrder(t, &q, db, "alice bob")
	wantOrder(t, &q, jobs, "bob carol")

	if left := remove(&q, bob); left != "receivers of jobs" {
		t.Errorf("headLeft was called for %q", left)
	}
	wantOrder(t, &q, db, "alice")
	wantOrder(t, &q, jobs, "carol")
}

// Alice offers a job and would also take one. She must not trade with herself: she is nobody's
// obstacle in her own queues, and another waiter is found for her.
func TestWaiterIgnoresItsOwnArms(t *testing.T) {
	q := waitqueue.New()
	ticket := wait(&q, alice, 0, send(jobs), receive(jobs))
	if _, ok := q.HeadExcept(jobs, core.SideRecv, alice); ok {
		t.Error("Alice is alone, but there is a receiver for her job")
	}
	if q.AnyAhead(jobs, core.SideSend, waitqueue.Place{Ticket: ticket}, core.ID{}) {
		t.Error("Alice is ahead of herself")
	}
	wait(&q, bob, 0, receive(jobs))
	if id, _ := q.HeadExcept(jobs, core.SideRecv, alice); id != bob {
		t.Errorf("the receiver for Alice's job is %v, want Bob", id)
	}
}

// A snapshot is written from a copy while the original goes on.
func TestCopyIsIndependent(t *testing.T) {
	q := waitqueue.New()
	wait(&q, alice, 0, lock(db))
	snapshot := q.Copy()
	remove(&q, alice)
	wait(&q, bob, 0, lock(db))
	wantOrder(t, &snapshot, db, "alice")
	wantOrder(t, &q, db, "bob")
}

// The machine recognizes a retry before it adds the call. Adding it twice would be a bug there.
func TestAddTwicePanics(t *testing.T) {
	q := waitqueue.New()
	wait(&q, alice, 0, lock(db))
	defer func() {
		if recover() == nil {
			t.Error("Add did not panic")
		}
	}()
	wait(&q, alice, 0, lock(db))
}

// A snapshot in which two waiters have the same ticket is damaged. Restore notices it if they wait
// for the same object, and Check finds the rest.
func TestSharedTicketIsFound(t *testing.T) {
	record := func(id core.ID, obj core.Object) []byte {
		w := waitqueue.Waiter{Arms: []core.Arm{lock(obj)}, Ticket: 1}
		return w.Append(id.Append(nil))
	}
	for obj, want := range map[core.Object]error{db: waitqueue.ErrSameTicket, jobs: nil} {
		lastTicket, numWaiters := []byte{1}, []byte{2}
		records := [][]byte{lastTicket, numWaiters, record(alice, db), record(bob, obj)}
		q := waitqueue.New()
		err := q.Restore(func() (*wire.Decoder, error) {
			d := wire.NewDecoder(records[0])
			records = records[1:]
			return d, nil
		})
		if !errors.Is(err, want) {
			t.Errorf("Alice waits for db, Bob for %s: Restore returned %v, want %v", obj.Name, err, want)
		}
		if err == nil && q.Check() == nil {
			t.Errorf("Alice waits for db, Bob for %s: Check found nothing", obj.Name)
		}
	}
}

func lock(obj core.Object) core.Arm { return core.Arm{On: obj, N: 1} }

func send(obj core.Object) core.Arm {
	return core.Arm{On: obj, Side: core.SideSend, N: 1}
}

func receive(obj core.Object) core.Arm {
	return core.Arm{On: obj, Side: core.SideRecv, N: 1}
}

// wait adds a waiter with the next ticket, which it returns.
func wait(q *waitqueue.Queues, id core.ID, priority int32, arms ...core.Arm) uint64 {
	w := waitqueue.Waiter{Arms: arms, Commit: core.CommitAny, Priority: priority, Ticket: q.NextTicket()}
	q.Add(id, w)
	return w.Ticket
}

// remove removes a waiter and returns the queues that lost their head.
func remove(q *waitqueue.Queues, id core.ID) string {
	var left []string
	q.Remove(id, func(obj core.Object, side core.Side) {
		queue := map[core.Side]string{
			core.SideNone: "lock ", core.SideSend: "senders of ", core.SideRecv: "receivers of ",
		}[side]
		left = append(left, queue+obj.Name)
	})
	return strings.Join(left, ", ")
}

// wantOrder checks who waits for an object, the first to be served first.
func wantOrder(t *testing.T, q *waitqueue.Queues, obj core.Object, want string) {
	t.Helper()
	names := map[core.ID]string{alice: "alice", bob: "bob", carol: "carol"}
	var got []string
	for id := range q.OfObject(obj) {
		got = append(got, names[id])
	}
	if s := strings.Join(got, " "); s != want {
		t.Errorf("%s wait for %s, want %s", s, obj.Name, want)
	}
	if err := q.Check(); err != nil {
		t.Error(err)
	}
}
