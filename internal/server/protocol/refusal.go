package protocol

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// This file explains why the state machine rejected a unary call, based on the call's op and result code.

// UnderAnotherID is appended to the hint of each rejection that the state machine stores under the
// request id. A retry with the same id would get the same rejection.
const UnderAnotherID = " (use a new request_id)"

// An explanation describes why the state machine rejected a call, in both human-readable and
// machine-readable form.
type explanation struct {
	reason      coordv1.Reason
	cause, hint string
	metadata    map[string]string
	details     []proto.Message
}

// RefusalError converts an unsuccessful outcome into an error for the caller. Outcomes do not include
// an object's current properties, so RefusalError looks them up with the supplied callback.
func RefusalError(action string, c *machine.Call, o *Outcome, stored func(core.Object) core.Properties) error {
	if o.Code == core.Over && o.Value == core.SessionRevoked {
		return apierror.CallRefused(c.Session, machine.RefusedRevoked)
	}
	u := explain(&c.Op, o, stored)
	if u.reason == coordv1.Reason_REASON_UNSPECIFIED {
		return status.Errorf(codes.Internal, "%s: unexpected state machine result %v", action, o.Code)
	}
	if u.reason != coordv1.Reason_REASON_CLOSED && u.reason != coordv1.Reason_REASON_CUT_SHORT && u.metadata[apierror.MetaDropped] == "" {
		// Suggest a new request id, unless a new call would not help either. That is the case for a
		// closed channel, a wait group that was cut short, and dropped data.
		u.hint += UnderAnotherID
	}
	return apierror.New(u.reason, action, u.cause, u.hint, u.metadata, u.details...)
}

// explain returns the explanation for an outcome's code.
func explain(op *machine.Op, o *Outcome, stored func(core.Object) core.Properties) explanation {
	value := map[string]string{apierror.MetaValue: strconv.FormatInt(o.Value, 10)}
	switch o.Code {
	case core.Busy:
		return explainBusy(op, o)
	case core.TimedOut:
		cause, hint := timedOutText(op)
		return explanation{reason: coordv1.Reason_REASON_TIMED_OUT, cause: cause, hint: hint}
	case core.Mismatch:
		return explainMismatch(op, o.Value, stored)
	case core.Over:
		if o.Value == core.DataDropped {
			return explanation{coordv1.Reason_REASON_CALL_OVER, "the call with this request_id succeeded, but the cluster has dropped the data that it returned",
				"to keep a result until you have received it, make no other call in its session", map[string]string{apierror.MetaDropped: "true"}, nil}
		}
		return explanation{coordv1.Reason_REASON_CALL_OVER, "the call with this request_id has ended: its hold was released or its wait canceled",
			"retry", nil, nil}
	case core.Revoked:
		return explanation{coordv1.Reason_REASON_CALL_OVER, "an operator revoked the hold, and another client may have held the object since",
			"retry in a new session", nil, nil}
	case core.Invalid:
		cause, hint := invalidText(op, o.Value)
		return explanation{coordv1.Reason_REASON_INVALID, cause, hint, value, nil}
	case core.NotFound:
		cause, hint := notFoundText(op)
		return explanation{reason: coordv1.Reason_REASON_NOT_FOUND, cause: cause, hint: hint}
	case core.Limit:
		return explainLimit(o.Value)
	case core.Full:
		value[apierror.MetaLimit] = apierror.LimitCalls
		return explanation{coordv1.Reason_REASON_LIMIT, fmt.Sprintf("the session has reached its limit of %d calls that are waiting for or holding an object", o.Value),
			"release or cancel some of them, then retry", value, nil}
	case core.Closed:
		cause, hint := closedText(op, o.Arm)
		return explanation{coordv1.Reason_REASON_CLOSED, cause, hint, armMetadata(op, o), nil}
	case core.CutShort:
		return explanation{coordv1.Reason_REASON_CUT_SHORT, "the wait group was cut short: some of its tasks were never finished",
			"check which tasks are unfinished, and then delete the group or use another name", armMetadata(op, o), nil}
	case core.Deadlock:
		return explainDeadlock(o.Cycle)
	case core.Forbidden: // only on streams; package admission rejects unary calls earlier
		return explanation{reason: coordv1.Reason_REASON_FORBIDDEN, cause: "the caller lacks permission for this operation", hint: "obtain the permission, then retry"}
	case core.Granted, core.Done:
		return explanation{coordv1.Reason_REASON_INVALID, "this request_id was used for another kind of call",
			"retry", nil, nil}
	default:
		return explanation{}
	}
}

// armMetadata identifies the arm that the outcome refers to, if the call has several.
func armMetadata(op *machine.Op, o *Outcome) map[string]string {
	if len(op.Wait.Arms) < 2 {
		return nil
	}
	return map[string]string{apierror.MetaArm: strconv.FormatUint(uint64(o.Arm), 10)}
}

// explainBusy describes who holds the object. The state machine does not store the holders with the
// result, so they are missing on a retry.
func explainBusy(op *machine.Op, o *Outcome) explanation {
	u := explanation{reason: coordv1.Reason_REASON_BUSY, cause: "the object was not available", hint: "retry, or omit the try field to wait"}
	switch d := o.Description; {
	case op.Type == machine.OpDelete:
		u.cause, u.hint = fmt.Sprintf("the object is in use: %d calls are waiting for it or holding it (including its elements and shards)", o.Value), "end those calls, then retry"
	case op.Type == machine.OpResize:
		u.cause, u.hint = fmt.Sprintf("the object belongs to a set of shards, %d of which are held", o.Value), "stop all workers, then retry"
	case op.Type == machine.OpRedrive:
		u.cause, u.hint = "the channel is full", "receive some of its elements, then retry"
	case d != nil:
		u.cause, u.hint = "would wait"+obstacles(d), "retry, or omit the try field to wait"
		u.details = []proto.Message{EncodeDescription(d)}
	}
	return u
}

const (
	maxHoldersNamed = 3   // maximum number of holders listed in a message
	maxQuotedBytes  = 100 // maximum length of each quoted string
)

// obstacles describes what blocks a call, for example ": held 2m by host-a pid 812 (billing), 3 ahead".
func obstacles(d *machine.Description) string {
	switch d.On.Kind {
	case core.Channel:
		return ": " + channelState(d)
	case core.Limiter:
		return ": " + limiterState(d)
	case core.WaitGroup:
		return fmt.Sprintf(": its counter is %d", d.Held)
	default:
	}
	var b strings.Builder
	for i, h := range d.Holders {
		switch {
		case i == 0:
			fmt.Fprintf(&b, ": held %s by %s", ShortDuration(h.Age), partyName(&h))
		case i < maxHoldersNamed:
			fmt.Fprintf(&b, " and %s by %s", ShortDuration(h.Age), partyName(&h))
		case i == maxHoldersNamed:
			fmt.Fprintf(&b, " and %d more", len(d.Holders)-i)
		}
		if h.LockDelayLeft != 0 && i < maxHoldersNamed {
			fmt.Fprintf(&b, ", who no longer uses it: its lock-delay or minimum hold expires in %s", ShortDuration(h.LockDelayLeft))
		}
	}
	if d.Waiting > 0 {
		fmt.Fprintf(&b, ", %d ahead in the queue", d.Waiting)
	}
	return b.String()
}

// channelState explains why a send or receive on a channel would block.
func channelState(d *machine.Description) string {
	switch {
	case !d.Stored:
		return "there is no channel with this name yet"
	case d.Limit == 0:
		return "no call is waiting on the other side"
	case d.Delayed+d.Aside > 0:
		return fmt.Sprintf("the channel has %d of %d elements, %d of them unacknowledged, %d delayed and %d set aside", d.Held, d.Limit, d.Unacked, d.Delayed, d.Aside)
	default:
		return fmt.Sprintf("the channel has %d of %d elements, %d of them unacknowledged", d.Held, d.Limit, d.Unacked)
	}
}

// partyName formats a holder in the same way as the Go client's errors do.
func partyName(p *machine.Party) string {
	who := DecodeWho(p.Metadata)
	host, pid, why := who.GetMetadata()["host"], who.GetMetadata()["pid"], p.Note
	s := apierror.Shorten(host, maxQuotedBytes)
	if s == "" {
		s = "session " + p.Session.String()
	}
	if pid != "" {
		s += " pid " + pid
	}
	if why == "" {
		why = who.GetName()
	}
	if why != "" {
		s += " (" + apierror.Shorten(why, maxQuotedBytes) + ")"
	}
	return s
}

// ShortDuration formats a duration in nanoseconds, rounded for display.
func ShortDuration(nanos int64) string {
	d := time.Duration(nanos)
	if d >= 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(time.Millisecond).String()
}

func timedOutText(op *machine.Op) (cause, hint string) {
	switch {
	case op.Type == machine.OpLimiter:
		return "the tokens would not be available within 366 days", "raise the limiter's rate, or request fewer tokens"
	case len(op.Wait.Arms) == 1 && op.Wait.Arms[0].On.Kind == core.Limiter:
		return "the tokens are not available within the wait limit, and none were taken", "retry"
	case op.Type == machine.OpCondWait:
		return "the wait limit expired while waiting for a signal or reacquiring the lock, so the lock is not held", "acquire the lock and check the condition again"
	}
	return "the object did not become available within the wait limit", "retry"
}

func closedText(op *machine.Op, arm uint32) (cause, hint string) {
	switch arms := op.Wait.Arms; {
	case op.Type == machine.OpSendAll:
		return "the channel is closed, and nothing was sent", "send to another channel"
	case op.Type == machine.OpClose:
		return "the channel is already closed", "receive what is left, or choose another name"
	case int(arm) < len(arms) && arms[arm].Side == core.SideSend:
		return "the channel " + arms[arm].On.Name + " is closed, and nothing was sent", "send to another channel"
	case int(arm) < len(arms):
		return "the channel " + arms[arm].On.Name + " is closed and has no more elements", "stop receiving from it"
	default:
		return "the channel is closed", "use another channel"
	}
}

// explainMismatch identifies the object whose capacity, limit or codec differs from the call's. If
// the object has since changed or been deleted, only the value from the outcome is known.
func explainMismatch(op *machine.Op, value int64, stored func(core.Object) core.Properties) explanation {
	u := explanation{reason: coordv1.Reason_REASON_MISMATCH, metadata: map[string]string{}}
	switch {
	case value == core.DeadLetterUnfit:
		u.metadata[apierror.MetaValue] = strconv.FormatInt(value, 10)
		u.cause, u.hint = "the dead-letter channel is closed, has capacity 0 or has a different codec", "choose another channel"
		return u
	case op.Type == machine.OpRedrive:
		u.metadata[apierror.MetaCodec] = stored(channel.Named(op.Value)).Codec
		u.cause, u.hint = "the two channels have different codecs", "check name and dead_letter, then retry"
		return u
	case value == core.CodecDiffers:
		which, codec := "it", ""
		for _, a := range armsOf(op) {
			if t := stored(a.On); a.Codec != "" && a.Codec != t.Codec {
				which, codec = a.On.Kind.String()+" "+a.On.Name, t.Codec
				break
			}
		}
		u.metadata[apierror.MetaCodec] = codec
		u.cause, u.hint = fmt.Sprintf("%s has the codec %q", which, codec), "use that codec, or omit the codec"
		return u
	}
	u.metadata[apierror.MetaValue] = strconv.FormatInt(value, 10)
	u.cause, u.hint = sizeMismatchText(op, value, stored)
	return u
}

// sizeMismatchText explains a mismatch in capacity, limit or burst. The value argument is the object's actual setting.
func sizeMismatchText(op *machine.Op, value int64, stored func(core.Object) core.Properties) (cause, hint string) {
	if op.Type == machine.OpResize {
		return "the channel was created with capacity 0, which cannot be changed", "choose another name"
	}
	arms := armsOf(op)
	for _, a := range arms {
		if cause, hint = bucketMismatchText(a, value, stored); cause != "" {
			return cause, hint
		}
	}
	for _, a := range arms {
		if a.On.Kind == core.Channel && a.Limit != core.AnyCapacity && a.Limit != value {
			cause, hint = fmt.Sprintf("channel %s has capacity %d", a.On.Name, value), "use that capacity, or omit the capacity"
			if a.Limit != 0 && value != 0 {
				hint += ", or change it with ResizeChannel"
			}
			return cause, hint
		}
	}
	if hasKind(arms, core.Limiter) && !hasKind(arms, core.Semaphore) {
		return fmt.Sprintf("the limiter had a different bucket, with burst %d", value), "omit the bucket"
	}
	return fmt.Sprintf("the semaphore's limit is %d", value), "use that limit, or 0 for any limit"
}

func hasKind(arms []core.Arm, k core.Kind) bool {
	return slices.ContainsFunc(arms, func(a core.Arm) bool { return a.On.Kind == k })
}

// armsOf returns an arm for each object that an op would create. Each arm holds the properties that the
// op specifies for its object.
func armsOf(op *machine.Op) []core.Arm {
	switch {
	case op.Type == machine.OpLimiter && op.LimiterOp != nil:
		return []core.Arm{{On: op.On, Limit: op.LimiterOp.Burst, Rate: op.LimiterOp.Rate}}
	case op.Type == machine.OpClose, op.Type == machine.OpSetPolicy:
		return []core.Arm{{On: op.On, Limit: op.N, Codec: op.Codec}}
	case op.Batch != nil:
		return []core.Arm{op.Batch.Arm("")}
	case op.Type == machine.OpMap && op.MapOp != nil:
		return []core.Arm{{On: op.On, Codec: op.MapOp.Codec}}
	default:
		return op.Wait.Arms
	}
}

// invalidText explains an invalid argument that only the state machine can detect. The value argument is the limit
// that the op exceeds.
func invalidText(op *machine.Op, value int64) (cause, hint string) {
	switch op.Type {
	case machine.OpWait, machine.OpSendAll:
		return invalidWaitText(armsOf(op), value)
	case machine.OpLimiter:
		return fmt.Sprintf(aboveBurst, value), aboveBurstHint
	case machine.OpSetPolicy:
		return policyWithoutBuffer, policyWithoutBufferHint
	case machine.OpReleaseSlots:
		return "the hold field does not refer to a call that holds all these slots of a single semaphore", "correct the hold or slots field"
	case machine.OpRelease:
		return fmt.Sprintf("count is more than the %d permits that the call holds", value), "correct the hold or count field"
	case machine.OpProclaim, machine.OpTransfer:
		return "the leadership field does not refer to the current leader's call", "use the request_id of a Campaign"
	case machine.OpAdd:
		if op.N > 0 {
			return fmt.Sprintf("the counter would exceed %d", value), "add a smaller amount"
		}
		return fmt.Sprintf("the counter is %d and would become negative", value), "subtract no more than the current value"
	case machine.OpComplete:
		return "the run field does not refer to a call that is running the function", "use the request_id of a Begin"
	case machine.OpAck, machine.OpNack:
		return invalidSettlementText(op)
	case machine.OpCondWait:
		return "the hold field does not refer to a call that holds this lock exclusively", "use the request_id of its Lock"
	case machine.OpDelete:
		return "objects of this kind store nothing that could be deleted", "ask the holders to release the object"
	default:
		return fmt.Sprintf("an argument exceeds the limit of %d", value), "use a smaller value"
	}
}

func invalidSettlementText(op *machine.Op) (cause, hint string) {
	switch {
	case op.Permanent && op.Unused:
		return "permanent and unused are both set", "omit one of them"
	case len(slices.Compact(slices.Clone(op.Slots))) < len(op.Slots):
		return "indexes contains a duplicate", "list each element only once"
	case op.Permanent:
		return "the permanent field is allowed only if the channel has a dead-letter channel", "call SetRetryPolicy first, or omit permanent"
	case len(op.Slots) > 0:
		return "the delivery field does not refer to a call that holds a batch", "omit indexes, or use the request_id of a Receive with prefetch"
	}
	return "the delivery field does not refer to a call that holds a single element",
		"use the request_id of a Receive with acknowledge; for a batch, also set indexes"
}

func invalidWaitText(arms []core.Arm, value int64) (cause, hint string) {
	for _, a := range arms {
		switch {
		case a.On.Kind == core.Limiter && a.N > value:
			return fmt.Sprintf(aboveBurst, value), aboveBurstHint
		case a.Prefetch != 0 && value == core.MaxBatch:
			return invalidPrefetch, invalidPrefetchHint
		case a.Ack && value == 1:
			return "a channel with capacity 0 has no elements to acknowledge", "receive without acknowledge"
		case a.After != 0 && value == 1:
			return delayWithoutBuffer, delayWithoutBufferHint
		}
	}
	return fmt.Sprintf("the call requests more than the limit of %d", value), "raise the limit, or request less"
}

func notFoundText(op *machine.Op) (cause, hint string) {
	switch op.Type {
	case machine.OpWait:
		switch {
		case !hasKind(op.Wait.Arms, core.Limiter):
			return "there is no semaphore with this name, and the call specifies no limit to create it with", "specify a limit"
		case hasKind(op.Wait.Arms, core.Semaphore):
			return "a semaphore or a limiter does not exist", "specify a limit or bucket for each"
		}
		return unknownLimiter, unknownLimiterHint
	case machine.OpLimiter:
		return unknownLimiter, unknownLimiterHint
	case machine.OpRedrive:
		return "there is no channel with this name", "create it with SetRetryPolicy, then retry"
	case machine.OpClose, machine.OpSetPolicy:
		return "there is no channel with this name, and the call specifies no capacity to create it with", "specify a capacity"
	case machine.OpResize:
		return "there is no channel with this name", "create it with a Send that specifies a capacity"
	case machine.OpDelete:
		return "there is nothing with this name to delete", "check the name with ListObjects"
	case machine.OpTransfer:
		return "the call in the leadership field is not the leader, or the session in to_session_id has no waiting candidate", "check both with DescribeObject, then retry"
	case machine.OpAck, machine.OpNack:
		if len(op.Slots) > 0 {
			return "the delivery does not hold all of these elements", "leave out the indexes that have been acknowledged or returned"
		}
		return "the delivery no longer has an unacknowledged element", "leave the element to its next receiver"
	case machine.OpComplete:
		return "the call in the run field is no longer running the function", "call Begin again to run it or to get its result"
	default:
		return "the referenced call holds nothing: it is still waiting, has ended or never existed",
			"resend that call with its original request_id to get its result, then retry this one"
	}
}

// ReadRefused returns the error for a rejected map read.
func ReadRefused(action string, r *machine.Read, result machine.ReadResult, stored func(core.Object) core.Properties) error {
	op := &machine.Op{Type: machine.OpMap, On: r.On, MapOp: &r.Op}
	u := explain(op, &Outcome{Code: result.Code, Value: result.Value}, stored)
	if u.reason == coordv1.Reason_REASON_UNSPECIFIED {
		return apierror.Unexpected(action, result)
	}
	return apierror.New(u.reason, action, u.cause, u.hint, u.metadata)
}
