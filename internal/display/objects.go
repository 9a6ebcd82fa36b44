package display

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
)

// MaxHolders is the number at which the nodes stop counting and listing the holders of an object.
const MaxHolders = 100

const notCreated = "does not exist yet"

// Exists reports whether an object is stored, held or waited for.
func Exists(d *coordv1.Description) bool {
	return d.GetStored() || len(d.GetHolders()) > 0 || d.GetWaiting() > 0
}

// Holders counts the holders of an object, for example "2 holders" and "100 or more holders".
func Holders(n int64) string {
	if n >= MaxHolders {
		return fmt.Sprintf("%d or more holders", n)
	}
	return Plural(int(n), "holder")
}

// State describes an object and its waiters in a few words.
func State(d *coordv1.Description) string {
	s := Condition(d)
	n := d.GetWaiting()
	if n == 0 {
		return s + ", no waiters"
	}
	if d.GetKind() == coordv1.Kind_KIND_CHAN && int(n) == len(d.GetWaiters()) {
		return s + ", " + channelWaiters(d)
	}
	return fmt.Sprintf("%s, %d waiting", s, n)
}

// channelWaiters describes how many calls are waiting to send, and how many to receive.
func channelWaiters(d *coordv1.Description) string {
	count := map[coordv1.Side]int{}
	for _, p := range d.GetWaiters() {
		count[p.GetSide()]++
	}
	var all []string
	for _, s := range []coordv1.Side{coordv1.Side_SIDE_SEND, coordv1.Side_SIDE_RECEIVE} {
		if count[s] > 0 {
			all = append(all, strconv.Itoa(count[s])+" waiting to "+Side(s))
		}
	}
	return strings.Join(all, ", ")
}

// Side returns what a waiter of a channel waits to do.
func Side(s coordv1.Side) string {
	switch s {
	case coordv1.Side_SIDE_SEND:
		return "send"
	case coordv1.Side_SIDE_RECEIVE:
		return "receive"
	default:
		return "-"
	}
}

// Condition describes an object in a few words, without its waiters.
func Condition(d *coordv1.Description) string {
	switch d.GetKind() {
	case coordv1.Kind_KIND_SEMAPHORE:
		return permitsText(d.GetHeld(), d.GetLimit())
	case coordv1.Kind_KIND_CHAN:
		return channelText(d)
	case coordv1.Kind_KIND_LIMITER:
		return limiterText(d)
	case coordv1.Kind_KIND_WAIT_GROUP:
		return waitGroupText(d.GetHeld(), d.GetState())
	case coordv1.Kind_KIND_ONCE:
		return onceText(d)
	case coordv1.Kind_KIND_MAP:
		return entryCount(d.GetHeld()) + sizeText(d)
	case coordv1.Kind_KIND_COND:
		return "condition variable"
	default:
	}
	switch n := len(d.GetHolders()); {
	case n == 1 && d.GetHolders()[0].GetDelayed() != nil:
		return "not held, but still in its lock-delay or minimum hold"
	case n == 1 && d.GetHolders()[0].GetPolling():
		return "reserved for a polling Redis client"
	case n == 1:
		return "held"
	case n > 1:
		return fmt.Sprintf("shared by %d", n)
	}
	return "not held"
}

func permitsText(held, limit int64) string {
	if limit == 0 { // a watched semaphore may have been deleted
		return "no permit held"
	}
	return fmt.Sprintf("%d of %s held", held, Plural(int(limit), "permit"))
}

func waitGroupText(count int64, state coordv1.ObjectState) string {
	if state == coordv1.ObjectState_OBJECT_STATE_GROUP_CUT {
		return fmt.Sprintf("cut short, count %d", count)
	}
	return fmt.Sprintf("count %d", count)
}

func entryCount(n int64) string {
	switch n {
	case 0:
		return "no entries"
	case 1:
		return "1 entry"
	default:
		return strconv.FormatInt(n, 10) + " entries"
	}
}

func channelText(d *coordv1.Description) string {
	s := "open"
	switch {
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED:
		s = "closed"
	case !d.GetStored():
		return notCreated
	}
	if d.GetLimit() == 0 {
		return s + ", capacity 0"
	}
	s += fmt.Sprintf(", %d of %s", d.GetHeld(), Plural(int(d.GetLimit()), "element"))
	if n := d.GetUnacknowledged(); n > 0 {
		s += fmt.Sprintf(", %d of them not acknowledged yet", n)
	}
	return s + Unready(d.GetDelayed(), d.GetSetAside()) + sizeText(d)
}

func onceText(d *coordv1.Description) string {
	result := sizeText(d)
	if d.GetDueIn() != nil {
		result += ", expires in " + Duration(d.GetDueIn().AsDuration())
	}
	switch {
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_ONCE_DONE:
		return "done" + result
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_ONCE_PANICKED:
		return "its function panicked" + result
	case len(d.GetHolders()) > 0:
		return "its function is running"
	}
	return "not started"
}

func limiterText(d *coordv1.Description) string {
	if d.GetBucket() == nil { // the cluster may have removed a watched limiter
		return notCreated
	}
	s := Bucket(d.GetBucket().GetRate(), d.GetBucket().GetBurst(), d.GetTokens())
	if n := d.GetReserved(); n > 0 {
		s += fmt.Sprintf(", %d reserved", n)
	}
	return s
}

// Contents returns what an object in a list contains, or "-" if its kind has no content.
func Contents(o *coordv1.ObjectSummary) string {
	s := ""
	switch o.GetKind() {
	case coordv1.Kind_KIND_CHAN:
		s = fmt.Sprintf("%d/%d", o.GetHeld(), o.GetLimit())
	case coordv1.Kind_KIND_WAIT_GROUP:
		s = strconv.FormatInt(o.GetHeld(), 10)
	case coordv1.Kind_KIND_MAP:
		return entryCount(o.GetHeld())
	case coordv1.Kind_KIND_LIMITER:
		if b := o.GetBucket(); b != nil {
			return Bucket(b.GetRate(), b.GetBurst(), o.GetTokens())
		}
	default:
	}
	switch o.GetState() {
	case coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED:
		s += " closed"
	case coordv1.ObjectState_OBJECT_STATE_GROUP_CUT:
		s += " cut short"
	case coordv1.ObjectState_OBJECT_STATE_ONCE_DONE:
		s = "done"
	case coordv1.ObjectState_OBJECT_STATE_ONCE_PANICKED:
		s = "panicked"
	default:
	}
	return cmp.Or(strings.TrimSpace(s), "-") + Unready(o.GetDelayed(), o.GetSetAside())
}

// Summary is like Contents, for lists that show the state of all kinds in one column. For semaphores and
// wait groups, it uses the wording of Condition. It is empty for an object that only has holders.
func Summary(o *coordv1.ObjectSummary) string {
	switch kind := o.GetKind(); {
	case kind == coordv1.Kind_KIND_SEMAPHORE:
		return permitsText(o.GetHeld(), o.GetLimit())
	case kind == coordv1.Kind_KIND_WAIT_GROUP:
		return waitGroupText(o.GetHeld(), o.GetState())
	case kind == coordv1.Kind_KIND_CHAN && !o.GetStored():
		return notCreated
	}
	if s := Contents(o); s != "-" {
		return s
	}
	return ""
}

// sizeText returns the size and the codec of an object's content.
func sizeText(d *coordv1.Description) string {
	s := ""
	if n := d.GetBytes(); n > 0 {
		s += ", " + Plural(int(n), "byte")
	}
	if c := d.GetCodec(); c != "" {
		s += ", codec " + Quote(c)
	}
	return s
}

// Unready counts a channel's elements that are neither held nor ready to be received.
func Unready(delayed, setAside int64) string {
	s := ""
	if delayed > 0 {
		s += fmt.Sprintf(", %d delayed", delayed)
	}
	if setAside > 0 {
		s += fmt.Sprintf(", %d set aside", setAside)
	}
	return s
}

// RetryPolicy says what becomes of an element after a failed attempt.
func RetryPolicy(p *coordv1.RetryPolicy) string {
	s := "unlimited attempts"
	if n := p.GetMaxAttempts(); n > 0 {
		s = "at most " + Plural(int(n), "attempt")
	}
	switch first, most := p.GetBackoff().AsDuration(), p.GetMaxBackoff().AsDuration(); {
	case p.GetMaxAttempts() == 1:
	case first == 0:
		s += ", without backoff"
	case most == first:
		s += ", with a backoff of " + Duration(first)
	default:
		s += ", with exponential backoff from " + Duration(first)
		if most > 0 {
			s += " up to " + Duration(most)
		}
	}
	if dead := p.GetDeadLetter(); dead != "" {
		s += "; dead letters go to " + QuoteFull(dead)
	}
	return s
}
