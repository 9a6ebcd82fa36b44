package clientsession

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestAnyHistory runs a Session against a fake server, with lost streams, with messages that are
// late, lost or duplicated, with pauses, revocations and clocks of different rates. It compares the
// events for the user with what happened on the server. The test also fails if the random histories
// never reach one of the situations below, because it would no longer test that situation.
func TestAnyHistory(t *testing.T) {
	seen := map[string]int{}
	if testing.Short() { // one round does not reach all situations, and with a fixed seed all rounds are the same
		rapid.Check(t, func(t *rapid.T) { anyHistory(t, seen) })
		return
	}
	missing := func() (states []string) {
		for _, state := range []string{
			"sent again in its session", "sent again in the next session",
			"cond wait became a lock wait, its hold kept", "cond wait canceled, its hold released",
			"cond wait with a lost hold", "cond wait refused", "cond wait granted", "End raced a grant",
			"End raced a call that ends the hold", "frame of an old stream",
			"call that ends a hold refused", "hold ended by a call", "recalled hold ended by a call", "hold ended by a call in a lost session",
			"granted in a revoked session",
			"hold answered again", "hold lost before a cond wait released it", "opened too late",
			"hold released, cond wait granted in the next session", "lost, reason 1", "lost, reason 2", "lost, reason 3",
			"never sent, ended", "noop", "hold ended by a call whose answer was lost", "recalled",
			"replaced too late", "replay on one stream", "result kept over a loss",
			"revoked before the user knew of the grant", "unknown",
		} {
			if seen[state] == 0 {
				states = append(states, state)
			}
		}
		return states
	}
	// At least ten rounds, and more until all situations were reached, since some are rare.
	for round := 0; round < 10 || len(missing()) > 0 && round < 500; round++ {
		rapid.Check(t, func(t *rapid.T) { anyHistory(t, seen) })
	}
	if states := missing(); len(states) > 0 {
		t.Errorf("no random history reached these situations: %q", states)
	}
	t.Log(seen)
}

// FuzzSession runs TestAnyHistory with histories that the fuzzer chooses.
func FuzzSession(f *testing.F) {
	f.Fuzz(rapid.MakeFuzz(func(t *rapid.T) { anyHistory(t, map[string]int{}) }))
}

func anyHistory(t *rapid.T, seen map[string]int) {
	w := newWorld(t, seen)
	acts := []string{
		"start", "start", "start", "starton", "await", "end", "end", "end",
		"client", "client", "client", "up", "up", "up", "down", "down", "down", "time", "time",
		"all", "all", "connect", "disconnect", "duplicate", "stall", "outage", "open", "revoke", "unlock", "nonsense",
	}
	for range rapid.IntRange(0, 300).Draw(t, "steps") {
		w.act(rapid.SampledFrom(acts).Draw(t, "act"))
		w.check()
	}
	w.finish()
}

// A world has a Session, its users, the network and the server.
type world struct {
	t         *rapid.T
	session   *Session
	server    *fakeServer
	userCalls []*userCall
	byCall    map[CallID]*userCall

	real             time.Duration
	rate, serverRate int64 // of the clocks, in thousandths
	serverStalled    time.Duration
	connected        bool
	epoch            uint64
	epochs           map[uint64]uint64 // session of an epoch, as its Attach or Attached says
	toServer         []serverMessage
	toClient         []streamMessage
	secrets          byte

	seen map[string]int // how often each situation was reached
}

func newWorld(t *rapid.T, seen map[string]int) *world {
	w := &world{
		t: t, seen: seen, byCall: map[CallID]*userCall{}, epochs: map[uint64]uint64{},
		rate:       rapid.Int64Range(950, 1050).Draw(t, "rate"),
		serverRate: rapid.Int64Range(950, 1050).Draw(t, "server's rate"),
	}
	const ttl = 10 * time.Second
	w.session = New(Config{TTL: ttl})
	w.server = &fakeServer{t: t, ttl: ttl, seen: seen, send: func(epoch uint64, d clientMessage) {
		w.toClient = append(w.toClient, streamMessage{epoch, d})
	}}
	return w
}

// now returns the time on the client's clock.
func (w *world) now() time.Duration { return w.real * time.Duration(w.rate) / 1000 }

// pass lets real time pass. The clocks of client and server run at their own rates.
func (w *world) pass(d time.Duration) {
	w.real += d
	w.server.advance(w.real*time.Duration(w.serverRate)/1000 - w.serverStalled - w.server.clock)
}

func (w *world) act(act string) {
	switch act {
	case "start":
		w.start()
	case "starton":
		w.startOn()
	case "await":
		w.startCondWait()
	case "end":
		w.end()
	case "client":
		w.runClient(rapid.IntRange(1, 4).Draw(w.t, "max"))
	case "up":
		w.deliverToServer()
	case "down":
		w.deliverToClient()
	case "connect":
		w.connect()
	case "disconnect":
		w.loseStream()
	case "duplicate":
		w.duplicate()
	case "all":
		w.runWithoutFaults()
	default:
		w.actOnSurroundings(act)
	}
}

// actOnSurroundings does what neither the client nor the network causes.
func (w *world) actOnSurroundings(act string) {
	ms := func(max int) time.Duration {
		return time.Duration(rapid.IntRange(1, max).Draw(w.t, "ms")) * time.Millisecond
	}
	switch act {
	case "time":
		if rapid.IntRange(0, 9).Draw(w.t, "long") == 0 {
			w.pass(ms(90_000))
		} else {
			w.pass(ms(900))
		}
	case "stall": // the server stands still, and its clock does not count this time
		d := ms(5_000)
		w.serverStalled += d * time.Duration(w.serverRate) / 1000
		w.pass(d)
	case "outage": // the network is down while the client goes on
		for range rapid.IntRange(1, 45).Draw(w.t, "turns") {
			w.pass(250 * time.Millisecond)
			w.runClient(1)
			w.check()
		}
	case "open":
		for _, u := range w.userCalls {
			u.body.open = u.body.open || u.body.gated() && rapid.Bool().Draw(w.t, "open")
		}
		w.server.grant()
	case "revoke":
		if n := len(w.server.sessions); n > 0 && !w.server.sessions[n-1].over && w.rarely() {
			w.server.revoke(w.server.sessions[n-1], rapid.Bool().Draw(w.t, "now"))
		}
	case "unlock":
		for _, c := range w.server.calls {
			if c.state == callHeld && rapid.Bool().Draw(w.t, "this one") {
				if w.userOf(c.body).state == waiting {
					w.seen["revoked before the user knew of the grant"]++
				}
				w.server.unlock(c, rapid.Bool().Draw(w.t, "now"))
				break
			}
		}
	case "nonsense": // messages that no server would send must have no effect
		w.sendNonsense()
	}
}

func (w *world) rarely() bool { return rapid.IntRange(0, 3).Draw(w.t, "really") == 0 }

func (w *world) sendNonsense() {
	seq := rapid.Uint64Range(0, 200).Draw(w.t, "seq")
	epoch := w.epoch + rapid.Uint64Range(1, 3).Draw(w.t, "ahead")
	w.session.Receive(w.now(), epoch, []Answer{{Seq: seq, Status: Granted}, {Seq: seq, Status: NoResult}})
	w.session.Attached(w.now(), epoch, Attached{Session: 99, Last: seq})
	w.session.Disconnect(epoch)
	w.session.SessionEnded(w.now(), 1_000, ReasonEnded)
	w.session.Renewed(w.now(), Lease{Session: 1_000}, RenewalOver)
	w.session.End(CallID(1_000))
}

// runClient does what the goroutines of package client do.
func (w *world) runClient(max int) {
	renew := w.session.Renew
	if rapid.IntRange(0, 3).Draw(w.t, "along") == 0 {
		renew = w.session.RenewEarly
	}
	if lease, ok := renew(w.now()); ok {
		w.toServer = append(w.toServer, serverMessage{lease: &lease})
	}
	w.session.Advance(w.now())
	if !w.connected {
		w.connect()
	}
	if f, ok := w.session.NextFrame(max); ok {
		if len(f.Ops) > max {
			w.t.Fatalf("NextFrame returned %d ops, more than %d", len(f.Ops), max)
		}
		w.toServer = append(w.toServer, serverMessage{epoch: f.Epoch, frame: &f})
	}
}

// checkEvent checks an event against the earlier ones of the call, and against what the call did on
// the server.
func (w *world) checkEvent(o Event) {
	u := w.byCall[o.Call]
	if u == nil {
		w.t.Fatalf("an event names call %d, which was never started", o.Call)
	}
	if b, _ := o.Body.(*callBody); b != nil && !u.body.sameCall(b) {
		w.t.Fatalf("call %d gets the result of another call", o.Call)
	}
	if o.Status == Lost && u.hasHold() && o.Reason == ReasonEnded && w.session.isOpen() {
		w.t.Fatalf("call %d loses its hold because the session has ended, but the session is open", u.call)
	}
	w.countEvent(u, o)
	if u.body.kind == bodyCondWait {
		w.countCondWait(u, o)
	}
	if err := u.check(o, w.session.closeCall != nil); err != nil {
		w.t.Fatalf("call %d, %+v, of %+v, ended %v: %v: %v", u.call, u, u.hold, u.ended, o, err)
	}
	if o.Status == Refused {
		w.endHoldOfCondWait(u)
	}
}

// check runs after every step.
func (w *world) check() {
	for _, o := range w.session.TakeEvents() {
		w.checkEvent(o)
	}
	if err := w.session.check(); err != nil {
		w.t.Fatal(err)
	}
	id, deadline := w.session.Current()
	if id == 0 || w.now() >= deadline {
		return
	}
	s := w.server.session(id)
	if s.over && s.clientKnew && w.session.closeCall == nil {
		w.t.Fatalf("session %d had ended by %v, but its client relies on it until %v", id, w.now(), deadline)
	}
	for _, u := range w.userCalls {
		if u.state == holding && !u.ended && !s.over && !w.holds(s, u.body) && !u.wasEndedByCall(true) && !u.mayBeReleased() {
			w.t.Fatalf("the user relies on the hold of call %d, but the server has ended it", u.call)
		}
	}
}

// holds reports whether the server has the hold, or an operator revoked it.
func (w *world) holds(s *fakeSession, b *callBody) bool {
	for _, c := range w.server.calls {
		if c.session == s && b.sameCall(c.body) && (c.state == callHeld || c.state == callStored && c.result == Lost) {
			return true
		}
	}
	return false
}

// finish lets everything run without faults. In the end each call must have its final event, and
// neither the session nor the server may have anything left.
func (w *world) finish() {
	for _, u := range w.userCalls {
		u.body.open = true
	}
	w.server.grant()
	for range 600 {
		w.pass(100 * time.Millisecond)
		w.runWithoutFaults()
		for _, u := range w.userCalls {
			if (u.state == holding || u.state == recalling || u.state == holdLost) && !u.hasCondWait() {
				u.ended = true
				w.session.End(u.call)
			}
		}
	}
	w.runWithoutFaults()
	for _, u := range w.userCalls {
		if u.state != done {
			w.t.Fatalf("call %d of class %d stays in state %d", u.call, u.class, u.state)
		}
		if effects := u.body.effects; u.finalStatus == Done && u.class == ClassChange && effects != 1 ||
			u.finalStatus != Done && u.finalStatus != Unknown && effects != 0 {
			w.t.Fatalf("call %d got status %d, but took effect %d times", u.call, u.finalStatus, effects)
		}
	}
	if n := len(w.session.calls) + len(w.session.current.bySeq) + w.session.queue.n + w.session.retries.n + w.session.deferred.n + len(w.session.inDoubt); n != 0 {
		w.t.Fatalf("the session never forgets %d calls", n)
	}
	for _, c := range w.server.calls {
		if c.state == callWaiting || c.state == callHeld {
			w.t.Fatalf("seq %d of session %d still waits or holds on the server", c.seq, c.session.id)
		}
	}
	w.closeSession()
}

func (w *world) closeSession() {
	u := &userCall{class: 0, body: &callBody{}, ended: true}
	u.call = w.session.Close()
	w.add(u)
	for range 4 {
		w.runWithoutFaults()
	}
	if u.state != done {
		w.t.Fatal("Close is never complete")
	}
	if id, _ := w.session.Current(); id != 0 {
		w.t.Fatal("a session is open after Close")
	}
}

// runWithoutFaults runs the client and delivers all messages.
func (w *world) runWithoutFaults() {
	w.runClient(1000)
	for len(w.toServer) > 0 {
		w.serverReceives(0)
		w.check()
	}
	for len(w.toClient) > 0 {
		w.clientReceives(0)
		w.check()
	}
	w.runClient(1000)
	w.check()
}

// check verifies the invariants in doc.go.
func (s *Session) check() error {
	holds, onList := 0, map[*call]bool{}
	for _, q := range []*list{&s.queue, &s.retries, &s.deferred} {
		n := 0
		for c := q.first; c != nil; c = c.next {
			if n++; c.list != q || onList[c] || s.calls[c.id] != c {
				return fmt.Errorf("call %d has finished, or stands in two lists", c.id)
			}
			onList[c] = true
		}
		if n != q.n {
			return fmt.Errorf("a list has %d calls, but counts %d", n, q.n)
		}
	}
	want := map[uint64]*call{}
	for _, c := range s.calls {
		if c.phase == sent || c.phase == held {
			want[c.seq] = c
			if c.endSeq != 0 {
				want[c.endSeq] = c
			}
		}
		if c.phase == held {
			holds++
		}
		if c.phase == queued && !onList[c] {
			return fmt.Errorf("call %d is queued, but stands in no list", c.id)
		}
	}
	if len(want) != len(s.current.bySeq) || holds != s.current.numHeld {
		return fmt.Errorf("bySeq has %d seqs instead of %d; %d calls are held, but numHeld is %d", len(s.current.bySeq), len(want), holds, s.current.numHeld)
	}
	for seq, c := range want {
		if s.current.bySeq[seq] != c || seq > s.current.lastSeq {
			return fmt.Errorf("bySeq[%d] is not call %d", seq, c.id)
		}
	}
	if s.isOpen() && len(s.inDoubt) > 0 {
		return errors.New("calls are in doubt while a session is open")
	}
	return nil
}
