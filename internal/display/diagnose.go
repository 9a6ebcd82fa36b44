package display

import (
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A Severity is how much attention a finding needs.
type Severity int

// The severities, in ascending order.
const (
	Detail Severity = iota + 1 // routine; a summary can omit it
	Info
	Warning
	Danger
)

// A Finding is a short observation about the state of an object or a shard set.
type Finding struct {
	Severity Severity
	Text     string
	Holder   *coordv1.Party // the holder that the finding is about, if any
	WaitsFor *coordv1.Ref   // for a link in a wait chain, the next object
	Cycle    int32          // if nonzero, the finding is about this cycle in the contention graph
}

// Diagnose explains why an object is unavailable. It first reports any deadlock that blocks the
// object, and what the object's holders are waiting for. It then describes the state of each holder.
// Finally, it reports any other reason why the waiters are blocked, unless [DiagnoseQueue] has a better one.
func Diagnose(x *coordv1.ExplainObjectResponse, g Graphs) (all []Finding) {
	d := x.GetDescription()
	if f := g.Deadlock(d); f.Cycle != 0 {
		all = append(all, f)
	}
	all = append(all, g.chain(d)...)
	_, _, shards := ShardOfObject(d, nil)
	inSet := shards > 0 || ShardParts{Semaphore: d}.InUse() // long holds are normal in a shard set
	for _, p := range d.GetHolders() {
		add := func(s Severity, text string) { all = append(all, Finding{Severity: s, Text: text, Holder: p}) }
		add(liveness(p))
		switch held, past := p.GetFor().AsDuration(), x.GetHoldTimes(); {
		case p.GetDelayed() != nil:
		case p.GetRevoked():
			add(Warning, "An operator has revoked the hold, but the client has not released it yet.")
		case past == nil || inSet || p.GetPolling():
		case d.GetKind() == coordv1.Kind_KIND_CHAN: // its waiters are not waiting for a running job to end
		case held > max(time.Second, 2*past.GetLongest().AsDuration()) && d.GetWaiting() > 0:
			add(Warning, "This hold has lasted "+Duration(held)+", far longer than any recent hold. The expected wait times exclude the time until it is released.")
		case held > past.GetLongest().AsDuration():
			add(Detail, "This hold has lasted longer than any recent hold.")
		case held > past.GetP90().AsDuration():
			add(Detail, "This hold has lasted longer than 90% of recent holds.")
		}
	}
	if text := waitReason(d); text != "" && DiagnoseQueue(x.GetQueue()) == nil {
		all = append(all, Finding{Severity: Info, Text: text})
	}
	return all
}

// liveness reports whether a holder is alive and when its hold expires.
func liveness(p *coordv1.Party) (Severity, string) {
	session := "session " + SessionID(p.GetSessionId())
	if node := p.GetWho().GetMetadata()["node"]; node != "" && p.GetRedis() {
		session += ", through node " + Quote(node)
	}
	renewed, ttl, left := Duration(p.GetRenewed().AsDuration()), Duration(p.GetTtl().AsDuration()), Duration(LeaseLeft(p))
	switch {
	case p.GetDelayed() != nil:
		return Info, fmt.Sprintf("The lock-delay or minimum hold blocks other clients for another %s (%s).", Duration(p.GetDelayed().AsDuration()), session)
	case p.GetPolling():
		return Info, fmt.Sprintf("The client is polling and will acquire the lock on its next attempt. It loses its turn unless it retries within %s (%s).", left, session)
	case !HasLease(p):
		return Warning, fmt.Sprintf("Its key has no TTL: only a Redis client or an operator can delete it, even if the holder is dead (%s).", session)
	case p.GetRedis():
		return Detail, fmt.Sprintf("Its key expires in %s unless the client extends it; coordd cannot tell whether the client is alive (%s).", left, session)
	case LeaseLeft(p) == 0:
		return Warning, fmt.Sprintf("The holder is probably dead: its %s lease was not renewed and is about to expire (%s).", ttl, session)
	case MayBeDead(p):
		return Warning, fmt.Sprintf("The holder may be dead: it last renewed its %s lease %s ago. The hold expires in %s unless the lease is renewed (%s).", ttl, renewed, left, session)
	}
	return Detail, fmt.Sprintf("The holder is alive: it renewed its lease %s ago, and the lease has %s left (%s).", renewed, left, session)
}

// waitReason explains why calls on an object are blocked. It returns "" if they are simply waiting for
// a holder to release the object.
func waitReason(d *coordv1.Description) string {
	switch kind := d.GetKind(); {
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_GROUP_CUT:
		return "A session ended with unfinished tasks, so every wait fails until the group is deleted."
	case kind == coordv1.Kind_KIND_WAIT_GROUP && d.GetHeld() > 0:
		return "Waiters block until the count reaches 0."
	case kind == coordv1.Kind_KIND_CHAN && d.GetLimit() > 0 && d.GetHeld() >= d.GetLimit():
		return "The channel is full: senders block until an element is consumed."
	case len(d.GetWaiters()) == 0:
	case kind == coordv1.Kind_KIND_CHAN && !d.GetStored():
		return "The channel will be created by the first client that specifies a capacity."
	case kind == coordv1.Kind_KIND_CHAN && d.GetWaiters()[0].GetSide() == coordv1.Side_SIDE_SEND:
		return "Senders block until the channel has room or a client receives."
	case kind == coordv1.Kind_KIND_CHAN:
		return "Receivers block until an element is available."
	case kind == coordv1.Kind_KIND_LIMITER && d.GetBucket().GetRate() == 0:
		return "The rate is 0, so the bucket does not refill."
	case kind == coordv1.Kind_KIND_LIMITER:
		return "Calls block until the bucket has enough tokens."
	case kind == coordv1.Kind_KIND_COND:
		return "Waiters resume after a program has signalled the condition and they have reacquired the lock."
	case len(d.GetHolders()) == 0:
		return "The first waiter also needs another object, as in a LockAll call, and later waiters cannot overtake it."
	}
	return ""
}
