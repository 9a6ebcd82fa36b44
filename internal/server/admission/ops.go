package admission

import (
	"context"
	"fmt"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/telemetry"
)

// A WaiterQuota counts the arms for which the calls of each client wait in the cluster. Only the
// leader counts, and only waits that began while it leads. A wait is added before it is proposed,
// and removed when an event of the log says that it has ended.
type WaiterQuota struct {
	max int // arms of one client

	mu    sync.Mutex
	arms  map[Client]int
	waits map[core.SessionID]map[WaitKey]countedWait // only of sessions that have waits
}

// A WaitKey identifies a call of a session: by its seq on a stream, by its request id otherwise.
type WaitKey struct {
	Seq       core.Seq
	RequestID string
}

// A countedWait is a wait for some arms, or an op that ends another wait. The log reports only the
// outcome of that op, not the end of the wait.
type countedWait struct {
	client Client
	arms   int
	ends   core.Seq
}

// NewWaiterQuota returns a quota of limit arms for each client.
func NewWaiterQuota(most int) *WaiterQuota {
	return &WaiterQuota{max: most, arms: make(map[Client]int), waits: make(map[core.SessionID]map[WaitKey]countedWait)}
}

// Add counts a wait, or returns false if the client would wait for too many arms. A retry of a wait
// that is counted already is not counted again.
func (q *WaiterQuota) Add(session core.SessionID, key WaitKey, of Client, arms int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if old, ok := q.waits[session][key]; ok && old.arms > 0 {
		return true
	}
	if q.arms[of]+arms > q.max {
		return false
	}
	q.arms[of] += arms
	q.put(session, key, countedWait{client: of, arms: arms})
	return true
}

// addEnding notes that the op with this seq ends the wait with the seq ends.
func (q *WaiterQuota) addEnding(session core.SessionID, seq, ends core.Seq) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, ok := q.waits[session][WaitKey{Seq: ends}]; ok {
		q.put(session, WaitKey{Seq: seq}, countedWait{ends: ends})
	}
}

// put requires mu.
func (q *WaiterQuota) put(session core.SessionID, key WaitKey, c countedWait) {
	if q.waits[session] == nil {
		q.waits[session] = make(map[WaitKey]countedWait)
	}
	q.waits[session][key] = c
}

// Answered removes the waits whose outcomes are in events, all of one session.
func (q *WaiterQuota) Answered(events []machine.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	session := events[0].Session
	for i := range events {
		if len(q.waits[session]) == 0 {
			return
		}
		key := WaitKey{Seq: events[i].Seq}
		if r := events[i].Request; r != "" {
			key = WaitKey{RequestID: r}
		}
		q.drop(session, key)
	}
}

// forget removes a wait that is not in the log.
func (q *WaiterQuota) forget(session core.SessionID, key WaitKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.drop(session, key)
}

// drop requires mu.
func (q *WaiterQuota) drop(session core.SessionID, key WaitKey) {
	c, ok := q.waits[session][key]
	if !ok {
		return
	}
	delete(q.waits[session], key)
	if c.ends != 0 {
		q.drop(session, WaitKey{Seq: c.ends})
	}
	if len(q.waits[session]) == 0 {
		delete(q.waits, session)
	}
	if q.arms[c.client] -= c.arms; q.arms[c.client] == 0 {
		delete(q.arms, c.client)
	}
}

// Keep removes the waits of a session that its Attach did not list. The machine has dropped them,
// and no event says so.
func (q *WaiterQuota) Keep(session core.SessionID, listed []machine.Range) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.waits[session] { // order-free: each is checked by itself
		in := func(r machine.Range) bool { return r.First <= key.Seq && key.Seq <= r.Last }
		if key.Seq != 0 && !slices.ContainsFunc(listed, in) {
			q.drop(session, key)
		}
	}
}

// EndSession removes all waits of a session.
func (q *WaiterQuota) EndSession(session core.SessionID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.waits[session] { // order-free: all are dropped
		q.drop(session, key)
	}
}

// Reset removes all waits, because a snapshot replaced the state.
func (q *WaiterQuota) Reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.arms)
	clear(q.waits)
}

// Empty reports whether no wait is counted.
func (q *WaiterQuota) Empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waits) == 0 && len(q.arms) == 0
}

// numArms returns for how many arms an op may wait.
func numArms(op *machine.Op) int {
	if op.Wait.Try || op.Type != machine.OpWait && op.Type != machine.OpCondWait {
		return 0
	}
	return len(op.Wait.Arms)
}

// LimitCallWaits counts the arms for which a call without a stream may wait. It refuses the call if
// its client waits for too many.
func (c *Controller) LimitCallWaits(ctx context.Context, action string, call *machine.Call) error {
	of, arms := c.clientOf(CallerOf(ctx)), numArms(&call.Op)
	if of == (Client{}) || arms == 0 || c.Waits.Add(call.Session, WaitKey{RequestID: call.Request}, of, arms) {
		return nil
	}
	c.cfg.Refusals.Add(telemetry.LimitObjects, 1)
	return apierror.Limit(action, apierror.LimitClient,
		fmt.Sprintf("%s waits for %d objects, the most that one client may; end some waits, or retry later", of, c.Waits.max))
}

// ForgetCallWaits removes the wait of a call without a stream that the log or the machine refused.
func (c *Controller) ForgetCallWaits(call *machine.Call) {
	c.Waits.forget(call.Session, WaitKey{RequestID: call.Request})
}

// LimitWaits counts the waits of a frame, and replaces those that are too many for the client by
// ops that the machine refuses. It returns the seqs that it counted. As long as a node of the
// cluster does not know such ops, nothing is counted.
func (c *Controller) LimitWaits(caller *Caller, f *machine.Frame) (counted []core.Seq) {
	of := c.clientOf(caller)
	if of == (Client{}) || c.cfg.MachineVersion() < machine.VersionOfOpRefuse {
		return nil
	}
	for i := range f.Ops {
		op := &f.Ops[i]
		if op.Type == machine.OpEnd {
			c.Waits.addEnding(f.Session, op.Seq, op.Target)
			counted = append(counted, op.Seq)
			continue
		}
		arms := numArms(op)
		switch {
		case arms == 0:
		case c.Waits.Add(f.Session, WaitKey{Seq: op.Seq}, of, arms):
			counted = append(counted, op.Seq)
		default:
			*op = machine.Op{Seq: op.Seq, Type: machine.OpRefuse, N: int64(c.Waits.max)}
		}
	}
	return counted
}

// ForgetWaits removes the waits of a frame that was not committed. If it was committed all the
// same, another node leads now and counts.
func (c *Controller) ForgetWaits(session core.SessionID, counted []core.Seq) {
	for _, seq := range counted {
		c.Waits.forget(session, WaitKey{Seq: seq})
	}
}

// PermitOps replaces the ops of a frame for which the caller has no permission by ops that the
// machine refuses. They cannot be left out, because the seqs of a session have no gaps. If the op
// is a retry, the machine still answers with the first result. PermitOps returns the permissions to
// record once the frame has a log index. It tells refused the reason of each refusal.
func (c *Controller) PermitOps(caller *Caller, f *machine.Frame, refused func(core.Seq, string)) (allowed []Permission) {
	for i := range f.Ops {
		if op := &f.Ops[i]; op.Type == machine.OpKey && (caller == nil || !caller.isNode) {
			*op = c.refusedOp(op.Seq)
		}
	}
	if c.cfg.Rights == nil && c.cfg.Audit == nil {
		return nil
	}
	var room [4]Permission
	for i := range f.Ops {
		op := &f.Ops[i]
		permissions := c.appendDeadLettersOfOp(opPermissions(room[:0], op), op)
		if n, why := c.missingPermission(caller, permissions); why != "" {
			c.record(caller, coordv1.SessionService_Attach_FullMethodName, *n, audit.Refused, why, 0)
			refused(op.Seq, why)
			*op = c.refusedOp(op.Seq)
			continue
		}
		if c.cfg.Audit == nil {
			continue
		}
		if op.Type != machine.OpRedrive { // as in served
			permissions = c.audited(permissions)
		}
		allowed = append(allowed, permissions...)
	}
	return allowed
}

// refusedOp returns the op that replaces a refused one. As long as a node of the cluster does not
// know OpRefuse, this is an invalid op, which the machine refuses too.
func (c *Controller) refusedOp(seq core.Seq) machine.Op {
	if c.cfg.MachineVersion() < machine.VersionOfOpRefuse {
		return machine.Op{Seq: seq, Type: machine.OpResize}
	}
	return machine.Op{Seq: seq, Type: machine.OpRefuse}
}

// isHidden reports whether the caller may neither read nor acquire an object, so that it must not
// learn its name either.
func (c *Controller) isHidden(caller *Caller, on core.Object) bool {
	if c.cfg.Rights == nil || caller == nil || on == (core.Object{}) {
		return false
	}
	resource := rights.Resource{Kind: rights.Kind(on.Kind), Name: on.Name}
	for _, verb := range []rights.Verb{rights.Read, rights.Acquire} {
		if ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, verb, resource); ok {
			return false
		}
	}
	return true
}

// MayRead reports whether the caller may read an object.
func (c *Controller) MayRead(ctx context.Context, on core.Object) bool {
	caller := CallerOf(ctx)
	if c.cfg.Rights == nil || caller == nil {
		return true
	}
	ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, rights.Read, resource(on.Kind, on.Name))
	return ok
}

// HiddenKinds returns the kinds that an answer about all objects with a prefix must leave out: the optional
// ones of which the caller may not read all such objects.
func (c *Controller) HiddenKinds(ctx context.Context, prefix string) (hidden []core.Kind) {
	caller := CallerOf(ctx)
	if c.cfg.Rights == nil || caller == nil {
		return nil
	}
	for k := range core.Kinds() {
		if !k.Optional() {
			continue
		}
		if ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, rights.Read, withPrefix(coordv1.Kind(k), prefix)); !ok {
			hidden = append(hidden, k)
		}
	}
	return hidden
}

// Redact returns the cycle of a deadlock as the caller may see it. Objects that are hidden from the
// caller lose their kind, name and site, and the waiter for such an object its note. All waiters
// stay in the cycle, so that the caller knows whom to ask.
func (c *Controller) Redact(caller *Caller, cycle []machine.CycleWait) []machine.CycleWait {
	if c.cfg.Rights == nil || len(cycle) == 0 {
		return cycle
	}
	cycle = slices.Clone(cycle) // the machine owns the original
	for i := range cycle {
		w := &cycle[i]
		if c.isHidden(caller, w.Wants.On) {
			w.Wants, w.Note = machine.ObjectRef{}, ""
		}
		w.Holds = slices.Clone(w.Holds)
		for k := range w.Holds {
			if c.isHidden(caller, w.Holds[k].On) {
				w.Holds[k] = machine.ObjectRef{}
			}
		}
	}
	return cycle
}
