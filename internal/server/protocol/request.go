package protocol

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/latch"
	"coordd.dev/lock"
)

// defaultWaitLimit is how long a call waits if the request does not specify a wait limit.
const defaultWaitLimit = 30 * time.Second

// ParseLease validates a lease and returns a call in the lease's session.
func ParseLease(action string, l *coordv1.Lease) (*machine.Call, error) {
	if l.GetSessionId() == 0 {
		return nil, apierror.Invalid(action, "lease has no session_id", "use the lease that OpenSession returned")
	}
	if n := len(l.GetSecret()); n != SecretSize {
		return nil, apierror.Invalid(action, fmt.Sprintf("the lease's secret has %d bytes, but must have exactly %d", n, SecretSize),
			"use the lease that OpenSession returned")
	}
	return &machine.Call{Session: core.SessionID(l.GetSessionId()), Secret: HashSecret(l.GetSecret())}, nil
}

// ParseCall is like ParseLease, but also validates and sets the request id.
func ParseCall(action string, l *coordv1.Lease, request string) (*machine.Call, error) {
	c, err := ParseLease(action, l)
	if err != nil {
		return nil, err
	}
	c.Request = request
	return c, CheckRequestID(action, "request_id", request)
}

// A NamedRequest is the request for a call on one named object.
type NamedRequest interface {
	GetLease() *coordv1.Lease
	GetRequestId() string
	GetName() string
}

// ParseNamedCall is like ParseCall, but also validates the object's name. It returns the description of the call
// for error messages, which begins with verb.
func ParseNamedCall(verb string, req NamedRequest) (action string, c *machine.Call, err error) {
	action = CallName(verb, req.GetName())
	if c, err = ParseCall(action, req.GetLease(), req.GetRequestId()); err != nil {
		return action, nil, err
	}
	return action, c, CheckName(action, req.GetName())
}

// ParseCallAbout is like ParseCall, but for a call that refers to an earlier call. target is the
// earlier call's request id, and field is the name of the request field that contains it.
func ParseCallAbout(action string, l *coordv1.Lease, request, field, target string) (*machine.Call, error) {
	c, err := ParseCall(action, l, request)
	if err != nil {
		return nil, err
	}
	c.Target = target
	return c, CheckRequestID(action, field, target)
}

// CheckRequestID validates a request id. field is the name of the request field, for error messages.
func CheckRequestID(action, field, id string) error {
	switch {
	case id == "" && field == "request_id":
		return apierror.Invalid(action, "request_id is empty", "choose a unique id for each call, and reuse it for retries")
	case id == "":
		return apierror.Invalid(action, field+" is empty", "use the request_id of the call that this one refers to")
	}
	if len(id) > session.MaxRequestID {
		return apierror.Invalid(action, fmt.Sprintf("%s has %d bytes, more than the allowed %d", field, len(id), session.MaxRequestID), "shorten it")
	}
	return nil
}

// CheckName checks the name of an object.
func CheckName(action, name string) error { return checkNameIn(action, "name", name) }

// checkNameIn validates the name in the given request field.
func checkNameIn(action, field, name string) error {
	if core.ValidName(name) {
		return nil
	}
	const rule = "a name must be 1 to 256 bytes of UTF-8 without control characters"
	switch {
	case name == "":
		return apierror.Invalid(action, field+" is empty", rule)
	case len(name) > core.MaxName:
		return apierror.Invalid(action, fmt.Sprintf("%s has %d bytes", field, len(name)), rule)
	default:
		return apierror.Invalid(action, fmt.Sprintf("%s is %q", field, name), rule)
	}
}

// CheckSize checks the number of bytes in a field.
func CheckSize(action, field string, n, limit int) error {
	if n > limit {
		return apierror.Invalid(action, fmt.Sprintf("%s has %d bytes, more than the allowed %d", field, n, limit), "shorten it")
	}
	return nil
}

// CheckCount rejects a negative count.
func CheckCount(action, field string, n int64) error {
	if n < 0 {
		return apierror.Invalid(action, fmt.Sprintf("%s is %d", field, n), "it must not be negative")
	}
	return nil
}

// ParseLimit validates a field that limits the size of a response. It returns fallback if the field is 0.
func ParseLimit(action, field string, n, fallback, maxLimit int32) (int, error) {
	if n < 0 || n > maxLimit {
		return 0, apierror.Invalid(action, fmt.Sprintf("%s is %d", field, n), fmt.Sprintf("choose a value from 1 to %d", maxLimit))
	}
	return int(cmp.Or(n, fallback)), nil
}

// ParseDuration converts a duration between 0 and limit.
func ParseDuration(action, field string, d *durationpb.Duration, limit int64) (int64, error) {
	n := Nanos(d)
	if n < 0 || n > limit {
		return 0, apierror.Invalid(action, fmt.Sprintf("%s is %v", field, d.AsDuration()), fmt.Sprintf("choose a value from 0 to %v", time.Duration(limit)))
	}
	return n, nil
}

// A WaitRequest is the request for a call that can wait.
type WaitRequest interface {
	GetWaitLimit() *durationpb.Duration
	GetNote() string
}

// A QueuedRequest is the request for a call that waits in a queue. Every WaitRequest implements it,
// except for AwaitSignal, whose caller must release the lock first.
type QueuedRequest interface {
	GetTry() bool
	GetPriority() int32
}

// ParseWait converts the fields that are common to all waiting calls. arms are the objects to wait for.
func ParseWait(ctx context.Context, action string, req WaitRequest, delay *durationpb.Duration, arms ...core.Arm) (machine.Op, error) {
	w := machine.Wait{
		Arms: arms, Commit: core.CommitAll,
		Note: req.GetNote(), Trace: callerTrace(ctx),
	}
	if q, ok := req.(QueuedRequest); ok {
		w.Try, w.Priority = q.GetTry(), q.GetPriority()
	}
	if len(arms) == 1 {
		w.Commit = core.CommitAny
	}
	var err error
	if w.TimeLimit, err = ParseDuration(action, "wait_limit", req.GetWaitLimit(), machine.MaxTimeLimit); err != nil {
		return machine.Op{}, err
	}
	if w.TimeLimit == 0 {
		w.TimeLimit = int64(defaultWaitLimit)
	}
	if w.LockDelay, err = ParseDuration(action, "lock_delay", delay, machine.MaxLockDelay); err != nil {
		return machine.Op{}, err
	}
	if err := CheckSize(action, "note", len(w.Note), core.MaxNote); err != nil {
		return machine.Op{}, err
	}
	if err := parseHoldOptions(action, req, &w); err != nil {
		return machine.Op{}, err
	}
	if r, ok := req.(lineageRequest); ok {
		if err := checkLineage(action, r.GetLineage()); err != nil {
			return machine.Op{}, err
		}
		w.Lineage = parseLineage(r.GetLineage(), r.GetSite())
	}
	return machine.Op{Type: machine.OpWait, Wait: w}, nil
}

// parseHoldOptions converts the group and the minimum hold, which only some requests have.
func parseHoldOptions(action string, req WaitRequest, w *machine.Wait) (err error) {
	if r, ok := req.(interface{ GetMinHold() *durationpb.Duration }); ok {
		if w.MinHold, err = ParseDuration(action, "min_hold", r.GetMinHold(), int64(core.MaxMinHold)); err != nil {
			return err
		}
	}
	if r, ok := req.(interface{ GetGroup() string }); ok {
		w.Group = r.GetGroup()
	}
	switch {
	case w.MinHold != 0 && slices.ContainsFunc(w.Arms, func(a core.Arm) bool { return a.On.Kind != core.Lock }):
		return apierror.Invalid(action, "min_hold applies only if all arms are locks", "omit it")
	case w.Group == "":
		return nil
	case len(w.Arms) != 1 || w.Arms[0].On.Kind != core.Semaphore:
		return apierror.Invalid(action, "group applies only to a single arm of a semaphore", "omit it")
	}
	return checkNameIn(action, "group", w.Group)
}

// ParseLocks returns arms for locks, sorted by name. Each name may appear only once.
func ParseLocks(action string, names []string, shared bool) ([]core.Arm, error) {
	if n := len(names); n == 0 || n > core.MaxArms {
		return nil, apierror.Invalid(action, "the call has "+countText(n, core.MaxArms)+" names", fmt.Sprintf("specify 1 to %d names", core.MaxArms))
	}
	names = slices.Sorted(slices.Values(names))
	arms := make([]core.Arm, len(names))
	for i, name := range names {
		if err := CheckName(action, name); err != nil {
			return nil, err
		}
		if i > 0 && names[i-1] == name {
			return nil, apierror.Invalid(action, name+" is named twice", "list each lock only once")
		}
		arms[i] = core.Arm{On: core.Object{Kind: core.Lock, Name: name}, Shared: shared, N: 1}
	}
	return arms, nil
}

// CallName returns "verb name" for messages, or only the verb if the name is invalid.
func CallName(verb, name string) string {
	if !core.ValidName(name) {
		return verb
	}
	return verb + " " + name
}

// ParseSelectArms converts the arms of a Select and keeps their order.
func ParseSelectArms(action string, in []*coordv1.Arm) ([]core.Arm, error) {
	if n := len(in); n == 0 || n > core.MaxArms {
		return nil, apierror.Invalid(action, "the call has "+countText(n, core.MaxArms)+" arms", fmt.Sprintf("specify 1 to %d arms", core.MaxArms))
	}
	arms := appendArms(make([]core.Arm, 0, len(in)), in)
	for i := range arms {
		arms[i].On.Name = in[i].GetName() // restore the untruncated name, for error messages
		if err := checkArm(action, i, in[i], &arms[i]); err != nil {
			return nil, err
		}
		if arms[i].Fresh && len(arms) > 1 {
			return nil, apierror.Invalid(action, fmt.Sprintf("arm %d sets fresh_only, but is not the only arm", i), "omit it, or remove the other arms")
		}
	}
	return arms, nil
}

// ParseLockAllArms converts the arms of a LockAll and sorts them. Each object may appear only once.
func ParseLockAllArms(action string, in []*coordv1.Arm) ([]core.Arm, error) {
	arms, err := ParseSelectArms(action, in)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
	for i, a := range arms {
		switch {
		case !machine.AllowedInLockAll(a.On.Kind):
			return nil, apierror.Invalid(action, fmt.Sprintf("%s is a %v", a.On.Name, a.On.Kind.String()), "use only locks, semaphores and elections")
		case i > 0 && arms[i-1].On == a.On:
			return nil, apierror.Invalid(action, fmt.Sprintf("the %v %s is named twice", a.On.Kind.String(), a.On.Name), "list each object only once")
		}
	}
	return arms, nil
}

// checkArm returns an error if an arm has an invalid field, or a field that does not apply to its kind.
// The argument a is the converted form of the arm; checkArm also fills in its default count.
func checkArm(action string, i int, in *coordv1.Arm, a *core.Arm) error {
	if err := CheckName(action, a.On.Name); err != nil {
		return err
	}
	only := core.Arm{On: a.On, N: 1}   // a copy of a with only the fields that are valid for its kind
	misplaced := in.GetBucket() != nil // the arm has an inapplicable field that the conversion dropped
	var err error
	switch a.On.Kind {
	case core.Lock:
		only.Shared = a.Shared
	case core.Semaphore:
		a.N = max(a.N, 1)
		only.N, only.Limit = a.N, a.Limit
		err = CheckPermits(action, in.GetCount(), a.Limit)
	case core.Election:
		only.Value = a.Value
		err = CheckSize(action, "value", len(in.GetValue()), election.MaxValue)
	case core.WaitGroup:
	case core.Once:
		if only.Side = a.Side; a.Side != core.SideNone && a.Side != core.SideRecv {
			err = apierror.Invalid(action, fmt.Sprintf("arm %d refers to a once object, which does not support side %v", i, in.GetSide()), "omit the side, or use SIDE_RECEIVE to get only the result")
		}
	case core.Channel:
		only.Side, only.Ack, only.Fresh, only.Value, only.Limit, only.Codec = a.Side, a.Ack, a.Fresh, a.Value, a.Limit, a.Codec
		err = cmp.Or(CheckChannelArm(action, in.GetElement(), a), ParseDelay(action, in.GetDelay(), a))
		only.After = a.After
	case core.Limiter:
		a.N = max(a.N, 1)
		only.N, only.Limit, only.Rate = a.N, a.Limit, a.Rate
		misplaced = in.GetLimit() != 0
		err = checkTokens(action, in.GetCount(), in.GetBucket())
	default:
		err = apierror.Invalid(action, fmt.Sprintf("arm %d is of kind %v, which cannot be an arm", i, in.GetKind()), "choose another kind")
	}
	if err == nil && (*a != only || misplaced) {
		err = apierror.Invalid(action, fmt.Sprintf("arm %d has a field that does not apply to a %s", i, a.On.Kind.String()), "omit it")
	}
	return err
}

// CheckPermits checks the count and the limit in a request for permits.
func CheckPermits(action string, count, limit int64) error {
	if err := CheckCount(action, "count", count); err != nil {
		return err
	}
	if limit < 0 || limit > lock.MaxPermits {
		return apierror.Invalid(action, fmt.Sprintf("limit is %d", limit), fmt.Sprintf("choose a value from 1 to %d, or 0 for any limit", lock.MaxPermits))
	}
	return nil
}

// ParseChannelArm validates and returns the arm for a call on a single channel.
func ParseChannelArm(action, name string, side core.Side, capacity *int64, codec string) (core.Arm, error) {
	a := core.Arm{On: Object(core.Channel, name), Side: side, N: 1, Limit: core.AnyCapacity, Codec: codec}
	if capacity != nil {
		a.Limit = *capacity
	}
	if err := CheckName(action, name); err != nil {
		return a, err
	}
	if capacity != nil && a.Limit < 0 {
		return a, apierror.Invalid(action, fmt.Sprintf("capacity is %d", a.Limit), fmt.Sprintf("choose a value from 0 to %d, or omit it for any capacity", core.MaxCapacity))
	}
	return a, CheckChannelArm(action, nil, &a)
}

// CheckChannelArm validates a channel arm. element is the element to send, if any.
func CheckChannelArm(action string, element []byte, a *core.Arm) error {
	switch {
	case a.Side != core.SideSend && a.Side != core.SideRecv:
		return apierror.Invalid(action, "a channel arm has no side", "choose SIDE_SEND or SIDE_RECEIVE")
	case a.Limit < core.AnyCapacity || a.Limit > core.MaxCapacity:
		return apierror.Invalid(action, fmt.Sprintf("capacity is %d", a.Limit), fmt.Sprintf("choose a value from 0 to %d, or %d for any capacity", core.MaxCapacity, core.AnyCapacity))
	case a.Side == core.SideSend && a.Ack:
		return apierror.Invalid(action, "acknowledge is not allowed on a send", "omit it")
	case a.Side == core.SideRecv && len(element) > 0:
		return apierror.Invalid(action, "element is not allowed on a receive", "omit it")
	case a.Fresh && !a.Ack:
		return apierror.Invalid(action, "fresh_only is set without acknowledge", "set both or neither")
	case a.Ack && a.Limit == 0:
		return apierror.Invalid(action, "a channel with capacity 0 has no elements to acknowledge", "choose a capacity of 1 or more")
	}
	if err := CheckSize(action, "element", len(element), channel.MaxElement); err != nil {
		return err
	}
	return CheckCodec(action, a.Codec, channel.MaxCodec)
}

// CheckCodec checks the name of a codec, which may be empty.
func CheckCodec(action, codec string, limit int) error {
	if len(codec) > limit || codec != "" && !core.ValidName(codec) {
		return apierror.Invalid(action, fmt.Sprintf("codec must be at most %d bytes of UTF-8 without control characters", limit), "correct it")
	}
	return nil
}

// OnceArm returns the arm for a call on a single once object.
func OnceArm(name string, resultOnly bool) core.Arm {
	a := core.Arm{On: Object(core.Once, name), N: 1}
	if resultOnly {
		a.Side = core.SideRecv
	}
	return a
}

// ParseOnceEnd converts the way in which a once's function ended. An unspecified value means that
// the function returned.
func ParseOnceEnd(action string, end coordv1.OnceEnd) (int64, error) {
	switch end {
	case coordv1.OnceEnd_ONCE_END_UNSPECIFIED, coordv1.OnceEnd_ONCE_END_RETURNED:
		return latch.Returned, nil
	case coordv1.OnceEnd_ONCE_END_PANICKED:
		return latch.Panicked, nil
	default:
		return 0, apierror.Invalid(action, fmt.Sprintf("end is %v", end), "use ONCE_END_RETURNED or ONCE_END_PANICKED")
	}
}

// ParseObject validates and returns the object specified in a request.
func ParseObject(action string, kind coordv1.Kind, name string) (core.Object, error) {
	on := core.Object{Kind: ParseKind(kind), Name: name}
	switch {
	case kind == coordv1.Kind_KIND_UNSPECIFIED:
		return on, apierror.Invalid(action, "kind is missing", "specify the kind of the object")
	case on.Kind == UnknownKind:
		return on, apierror.Invalid(action, fmt.Sprintf("kind %d is not known to this version", kind), "choose another kind")
	case !core.ValidName(name):
		return on, apierror.Invalid(action, fmt.Sprintf("name must be 1 to %d bytes of UTF-8 without control characters", core.MaxName), "correct it")
	}
	return on, nil
}

// CallNameOfSeveral is like CallName, but for a call on several objects. more is the number of
// objects besides the named one.
func CallNameOfSeveral(verb, name string, more int) string {
	action := CallName(verb, name)
	if more > 0 && more < core.MaxArms { // a longer list may have been clipped
		action += fmt.Sprintf(" and %d more", more)
	}
	return action
}

// CallNameOfArms is like CallName, but for a call with several arms.
func CallNameOfArms(verb string, arms []*coordv1.Arm) string {
	if len(arms) == 0 {
		return verb
	}
	return CallNameOfSeveral(verb, arms[0].GetName(), len(arms)-1)
}

// ParseIdleTimeout converts the idle timeout of a semaphore or a map. It returns 0 for none.
func ParseIdleTimeout(action string, d *durationpb.Duration) (int64, error) {
	n := Nanos(d)
	if n != 0 && (n < int64(core.MinIdleTimeout) || n > int64(core.MaxKeep)) {
		return 0, apierror.Invalid(action, fmt.Sprintf("idle_timeout is %v", d.AsDuration()), "choose a value from 1s to 3660 days, or omit it")
	}
	return n, nil
}
