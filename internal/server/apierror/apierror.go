package apierror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/raftstore"
)

// ErrorInfo metadata keys, with the reasons that use them.
const (
	metaLeader    = "leader"    // NO_LEADER: client address of the leader
	metaNodes     = "nodes"     // NO_LEADER and STOPPING on a stream: comma-separated client addresses of the members
	MetaLimit     = "limit"     // LIMIT: name of the limit
	MetaResource  = "resource"  // LIMIT from a quota or from capacity: the resource's name in usage reports
	metaRevoked   = "revoked"   // SESSION_OVER: "true" if an operator revoked the session
	MetaIndex     = "index"     // NOT_FOUND for a read: log index of the read
	MetaValue     = "value"     // MISMATCH, INVALID and LIMIT: the limit that the call conflicts with
	MetaCodec     = "codec"     // MISMATCH: codec of the object
	MetaMember    = "member"    // UNFIT for AddMember: the member that has the address
	MetaDropped   = "dropped"   // CALL_OVER: the call succeeded, but its data is no longer stored
	metaForgotten = "forgotten" // CALL_OVER: the call has ended, and its result is no longer stored
	MetaArm       = "arm"       // CLOSED and CUT_SHORT: index of the arm, if the call has several
)

// retryAfter returns how long a client should wait before retrying a rejected call. It returns 0 if
// the error specifies its own delay or if waiting will not help (for example, when an object must be
// deleted first).
func retryAfter(reason coordv1.Reason, limit string) time.Duration {
	switch reason {
	case coordv1.Reason_REASON_OVERLOADED:
		return 200 * time.Millisecond
	case coordv1.Reason_REASON_LIMIT:
		switch limit {
		case LimitSessions, LimitConnection, LimitClient, LimitWatches, LimitCalls, LimitWaiters, LimitWaits, LimitElements, LimitBalances, LimitCapacity:
			return time.Second // other calls or sessions must finish first
		}
	default:
	}
	return 0
}

// Names of transient limits. A call that exceeds one of them can be retried after a delay.
const (
	LimitSessions   = "sessions"    // sessions in the cluster
	LimitConnection = "connection"  // waiting calls on the connection
	LimitClient     = "client"      // quota of one client
	LimitWatches    = "watches"     // watches on the leader
	LimitCalls      = "calls"       // the session's calls that are waiting for or holding an object
	LimitRequestIDs = "request_ids" // the request IDs that a session must remember
	LimitWaiters    = "waiters"     // waiters on one object
	LimitWaits      = "waits"       // waiting calls in the cluster, and the elements that they send
	LimitElements   = "elements"    // channel elements in the cluster
	LimitBalances   = "balances"    // per-session wait group balances in the cluster
	LimitCapacity   = "capacity"    // the nodes' memory or storage
)

// Limit rejects a call that would exceed the named limit. If the name is one of the Limit constants,
// the error includes a retry delay.
func Limit(action, limit, cause, hint string) error {
	return New(coordv1.Reason_REASON_LIMIT, action, cause, hint, map[string]string{MetaLimit: limit})
}

// codeOf returns the gRPC code of a reason.
func codeOf(reason coordv1.Reason) codes.Code {
	switch reason {
	case coordv1.Reason_REASON_INVALID:
		return codes.InvalidArgument
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_RESTORED:
		return codes.Unavailable
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		return codes.Unknown // generic retry policies do not retry this code
	case coordv1.Reason_REASON_SESSION_OVER:
		return codes.FailedPrecondition
	case coordv1.Reason_REASON_NOT_YOURS, coordv1.Reason_REASON_FORBIDDEN:
		return codes.PermissionDenied
	case coordv1.Reason_REASON_UNAUTHENTICATED:
		return codes.Unauthenticated
	case coordv1.Reason_REASON_OLD_EPOCH, coordv1.Reason_REASON_GAP:
		return codes.Aborted // the client reattaches
	case coordv1.Reason_REASON_BUSY, coordv1.Reason_REASON_TIMED_OUT:
		return codes.Aborted // the client can retry with a new request id
	case coordv1.Reason_REASON_DEADLOCK:
		return codes.Aborted // the client can retry after releasing something
	case coordv1.Reason_REASON_MISMATCH, coordv1.Reason_REASON_CALL_OVER,
		coordv1.Reason_REASON_CLOSED, coordv1.Reason_REASON_CUT_SHORT, coordv1.Reason_REASON_UNFIT,
		coordv1.Reason_REASON_WRONG_CLUSTER:
		return codes.FailedPrecondition
	case coordv1.Reason_REASON_LIMIT, coordv1.Reason_REASON_OVERLOADED:
		return codes.ResourceExhausted
	case coordv1.Reason_REASON_NOT_FOUND:
		return codes.NotFound
	case coordv1.Reason_REASON_UNSPECIFIED:
	}
	return codes.Internal
}

// New returns an error that rejects a call. The reason determines the gRPC code, and the message has
// the form "action: cause; hint". The action and the hint may be empty. The cause must make sense
// without the action, because coordctl prints its own description of the action. The remaining
// arguments attach optional machine-readable details.
func New(reason coordv1.Reason, action, cause, hint string, metadata map[string]string, more ...proto.Message) error {
	st := status.New(codeOf(reason), shortMessage(rpcerror.New(action, cause, hint).Error()))
	all := rpcerror.New(Shorten(action, maxPartBytes), shortMessage(cause), Shorten(hint, maxPartBytes)).Metadata()
	maps.Copy(all, metadata)
	details := []protoadapt.MessageV1{&errdetails.ErrorInfo{
		Domain:   rpcerror.Domain,
		Reason:   strings.TrimPrefix(reason.String(), "REASON_"),
		Metadata: all,
	}}
	for _, m := range more {
		details = append(details, protoadapt.MessageV1Of(m))
	}
	if d := retryAfter(reason, metadata[MetaLimit]); d > 0 {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(d)})
	}
	return withDetails(st, details).Err()
}

// HasReason reports whether err was created by New.
func HasReason(err error) bool { return rpcerror.ReasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED }

// Wrap is like New, but takes the cause and the hint from err (see [rpcerror.Strip]).
func Wrap(reason coordv1.Reason, action string, err error, more ...proto.Message) error {
	e := rpcerror.Strip(err)
	return New(reason, action, e.Cause.Error(), e.Hint, nil, more...)
}

// Invalid rejects a call that has an invalid argument.
func Invalid(action, cause, hint string) error {
	return New(coordv1.Reason_REASON_INVALID, action, cause, hint, nil)
}

// Unfit rejects a call that the cluster's current state does not allow.
func Unfit(action, cause, hint string) error {
	return New(coordv1.Reason_REASON_UNFIT, action, cause, hint, nil)
}

// NotFound rejects a call whose target does not exist.
func NotFound(action, cause, hint string) error {
	return New(coordv1.Reason_REASON_NOT_FOUND, action, cause, hint, nil)
}

// Stopping returns the error for a call that fails because the node is shutting down. The optional
// nodes argument lists the addresses to which the client can fail over.
func Stopping(nodes ...string) error {
	return New(coordv1.Reason_REASON_STOPPING, "", "the node is shutting down", "use another node", leaderAndNodes("", nodes))
}

// leaderAndNodes returns metadata that redirects a client to another node. The metadata includes the
// current member list, because the client's own list might be completely out of date.
func leaderAndNodes(leader string, nodes []string) map[string]string {
	metadata := map[string]string{}
	if leader != "" {
		metadata[metaLeader] = leader
	}
	if len(nodes) > 0 {
		metadata[metaNodes] = strings.Join(nodes, ",")
	}
	return metadata
}

// Overloaded rejects a call to shed load.
func Overloaded(action, why string) error {
	return New(coordv1.Reason_REASON_OVERLOADED, action, why, "try again later", nil)
}

// Unverifiable rejects a call whose token the node cannot verify yet. The code is UNAVAILABLE, because
// another node might have the key. The reason is OVERLOADED, which tells clients that
// the call had no effect and should be retried.
func Unverifiable(action, why string) error {
	st := status.Convert(Overloaded(action, why)).Proto()
	st.Code = int32(codes.Unavailable)
	return status.ErrorProto(st)
}

// Deposed returns the error that a node sends to its streams and calls when it loses leadership. Every
// such error must include the member list, because the client closes its connection as soon as it
// receives the first error.
func Deposed(action, leader string, nodes []string) error {
	return New(coordv1.Reason_REASON_NO_LEADER, action, "this node does not lead any more", "try "+cmp.Or(leader, "another node"),
		leaderAndNodes(leader, nodes))
}

// NoLeader rejects a call because this node is not the leader. Pass the leader's client address, or ""
// if it is unknown.
func NoLeader(action, leader string) error {
	if leader == "" {
		return New(coordv1.Reason_REASON_NO_LEADER, action, "no leader is known at this node", "try again, or use another node", nil)
	}
	return New(coordv1.Reason_REASON_NO_LEADER, action, "this node does not lead", "try "+leader, map[string]string{metaLeader: leader})
}

// AccessControlDiffers returns the error for a follower that cannot safely forward a call. Its reason
// is NO_LEADER, so that clients retry at another node.
func AccessControlDiffers(action, leader string) error {
	return New(coordv1.Reason_REASON_NO_LEADER, action, "this node and the leader disagree about access control",
		"connect to the leader, or start every node with the same --credentials-file", leaderAndNodes(leader, nil))
}

// SessionRefused returns the error to send when the state machine rejects a session, either during
// Attach or on an open stream.
func SessionRefused(session core.SessionID, r machine.Refusal) error {
	if session == 0 {
		return Refused("attach", r)
	}
	return Refused("session "+session.String(), r)
}

// Refused converts a state machine rejection to an error.
func Refused(action string, r machine.Refusal) error {
	switch r {
	case machine.RefusedOver:
		return New(coordv1.Reason_REASON_SESSION_OVER, action, "the session has ended or never existed", "open another session", nil)
	case machine.RefusedRevoked:
		return New(coordv1.Reason_REASON_SESSION_OVER, action, "an operator revoked the session", "open another session", map[string]string{metaRevoked: "true"})
	case machine.RefusedNotYours:
		return New(coordv1.Reason_REASON_NOT_YOURS, action, "the secret or the instance is wrong", "open another session", nil)
	case machine.RefusedOldEpoch:
		return New(coordv1.Reason_REASON_OLD_EPOCH, action, "a newer stream has taken over", "attach with a higher epoch", nil)
	case machine.RefusedGap:
		return New(coordv1.Reason_REASON_GAP, action, "a seq was skipped", "attach again and resend everything after last_seq", nil)
	case machine.RefusedInvalid:
		return Invalid(action, "the ttl field, the who field or a range list exceeds its limit", "correct the request")
	case machine.RefusedLimit:
		return Limit(action, LimitSessions, "the cluster has reached its session limit", "retry later")
	case machine.RefusedUnready:
		return NoLeader(action, "")
	case machine.RefusedRestored:
		return Restored(action, 0) // callers that know the remaining wait call Restored instead
	case machine.RefusedReusedID:
		return Invalid(action, "this request_id belongs to a different call",
			"use a new request_id for each call, and repeat its names, counts and data in a retry")
	case machine.RefusedForgottenID:
		return New(coordv1.Reason_REASON_CALL_OVER, action, "the call with this request_id has ended, but the cluster no longer has its result",
			"check whether it took effect before you repeat it with a new request_id", map[string]string{metaForgotten: "true"})
	case machine.RefusedTooManyIDs:
		return Limit(action, LimitRequestIDs, "the session has used too many unrelated request IDs within one TTL",
			"retry later; to avoid this limit, end the IDs with consecutive numbers, or use a shorter TTL")
	}
	return status.Errorf(codes.Internal, "%s: rejected for unknown reason %d", action, r)
}

// ProposalFailed converts a proposal failure into an error for the client. Use it for unary calls that
// have no request id. If the outcome is unknown, the error includes the supplied hint about what to do
// next.
func ProposalFailed(ctx context.Context, action, next, leader string, err error) error {
	switch {
	case errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrOverloaded), errors.Is(err, raftstore.ErrClosed):
		return CallFailed(action, leader, err) // the command has no effect
	case errors.Is(err, raftstore.ErrUnknown):
		why := "the leader could not confirm that the change was committed"
		if ctx.Err() != nil {
			why = "the call ended before its result was known"
		}
		return New(coordv1.Reason_REASON_UNKNOWN_OUTCOME, action, why, next, nil)
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err() // the command was not proposed
	}
	return status.Errorf(codes.Internal, "%s: %v", action, err)
}

// StreamFailed returns the error with which the server closes a stream when a proposal fails. The
// client responds by reattaching and resending its pending ops. Resending is safe, because sequence
// numbers ensure that each op takes effect only once.
func StreamFailed(leader string, nodes []string, err error) error {
	switch {
	case errors.Is(err, raftstore.ErrOverloaded):
		return Overloaded("stream", "too much data is waiting to be committed")
	case errors.Is(err, raftstore.ErrClosed):
		return Stopping(nodes...)
	}
	return Deposed("stream", leader, nodes)
}

// CallRefused returns the error for a unary call that the state machine rejected without executing it.
// It is also used when a call's session has ended.
func CallRefused(session core.SessionID, r machine.Refusal) error {
	if r == machine.RefusedNotYours {
		return New(coordv1.Reason_REASON_NOT_YOURS, "session "+session.String(), "the secret is wrong, or the session uses a stream",
			"use the lease that OpenSession returned", nil)
	}
	return SessionRefused(session, r)
}

// CallFailed converts a proposal failure into an error for the client. Use it for reads and for calls
// that have a request id. Both are idempotent, so the client can retry whether or not the command was
// committed.
func CallFailed(action, leader string, err error) error {
	switch {
	case errors.Is(err, raftstore.ErrNotLeader):
		return NoLeader(action, leader)
	case errors.Is(err, raftstore.ErrOverloaded):
		return Overloaded(action, "too much data is waiting to be committed")
	case errors.Is(err, raftstore.ErrClosed):
		return Stopping()
	}
	return SafeToRetry(action, "the leader could not confirm that the change was committed")
}

// SafeToRetry returns the error for an idempotent call whose outcome is unknown.
func SafeToRetry(action, why string) error {
	return New(coordv1.Reason_REASON_NO_LEADER, action, "outcome unknown: "+why, "retry, with the same request_id if the call has one", nil)
}

// RPCEnded returns the error for an RPC that was cancelled or timed out. Ending the RPC does not
// remove its call from a wait queue.
func RPCEnded(ctx context.Context, action string) error {
	code := status.FromContextError(ctx.Err()).Code()
	return status.Error(code, action+": the RPC ended without a result, but the call stays active until its wait limit expires; "+
		"retry with the same request_id, or cancel it")
}

// Restored returns the error for a client that tries to open a session shortly after the cluster was
// restored from a backup. New sessions must wait, because clients of the old cluster might still
// consider their leases valid.
func Restored(action string, wait int64) error {
	d := time.Duration(wait)
	return New(coordv1.Reason_REASON_RESTORED, action, fmt.Sprintf("the cluster was restored from a backup and opens sessions in %s", roundUp(d)), "", nil,
		&errdetails.RetryInfo{RetryDelay: durationpb.New(d)})
}

// roundUp rounds a duration up for messages, so that the user does not retry too early.
func roundUp(d time.Duration) time.Duration {
	unit := time.Second
	if d < time.Second {
		unit = time.Millisecond
	}
	return (d + unit - 1).Truncate(unit)
}

// Unexpected returns the error for a result that the state machine should never produce.
func Unexpected(action string, result any) error {
	return status.Errorf(codes.Internal, "%s: unexpected state machine result %T %v", action, result, result)
}

// MetaCluster is the metadata key for the node's cluster id in a WRONG_CLUSTER error.
const MetaCluster = "cluster"
