package etcderr

import (
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A Class says whether a failed request took effect, and whether retrying it can help.
type Class int

const (
	// Retryable means that the request had no effect, and may succeed later or on another member.
	Retryable Class = iota + 1
	// Permanent means that the request had no effect, and will keep failing until either the request or
	// etcd's configuration changes.
	Permanent
	// Unknown means that the request may have taken effect, or may still do so.
	Unknown
)

// Classify returns the class of a non-nil error, which may be wrapped. Timeouts, connection failures and
// unrecognized errors are Unknown.
func Classify(err error) Class {
	if TooLarge(err) || status.Code(err) == codes.Unimplemented {
		return Permanent
	}
	if class, ok := lookup(message(err)); ok {
		return class
	}
	return Unknown
}

// TooLarge reports whether a request exceeded etcd's --max-request-bytes, or one of the slightly higher
// limits of its gRPC server and client.
func TooLarge(err error) bool {
	text := message(err)
	return text == rpctypes.ErrRequestTooLarge.Error() ||
		status.Code(err) == codes.ResourceExhausted && strings.Contains(text, "message larger than max")
}

// message returns the text of the etcd or gRPC error in err's chain, or "" if there is none.
func message(err error) string {
	var fromEtcd rpctypes.EtcdError
	var fromGRPC interface{ GRPCStatus() *status.Status }
	switch {
	case errors.As(err, &fromEtcd):
		return fromEtcd.Error()
	case errors.As(err, &fromGRPC):
		return fromGRPC.GRPCStatus().Message()
	}
	return ""
}

func lookup(text string) (Class, bool) {
	for class, errs := range classes() {
		for _, err := range errs {
			if rpctypes.ErrorDesc(err) == text {
				return class, true
			}
		}
	}
	return 0, false
}

// classes lists etcd's errors. The names in the comments refer to etcd's server module.
func classes() map[Class][]error {
	return map[Class][]error{
		Unknown: {
			// processInternalRaftRequestOnce returns these while it waits for a proposal to be applied.
			rpctypes.ErrGRPCTimeout, rpctypes.ErrGRPCTimeoutDueToLeaderFail, rpctypes.ErrGRPCTimeoutDueToConnectionLost,
			rpctypes.ErrGRPCStopped, rpctypes.ErrGRPCCanceled, rpctypes.ErrGRPCDeadlineExceeded,
			// quotaApplierV3 applies the request that exceeds the quota, and then returns this error.
			rpctypes.ErrGRPCNoSpace,
		},
		Retryable: {
			// The member rejects the request before proposing it.
			rpctypes.ErrGRPCNoLeader, rpctypes.ErrGRPCNotLeader, rpctypes.ErrGRPCNotCapable, rpctypes.ErrGRPCNotSupportedForLearner,
			rpctypes.ErrGRPCRequestTooManyRequests, rpctypes.ErrGRPCUnhealthy, rpctypes.ErrGRPCMemberNotEnoughStarted,
			rpctypes.ErrGRPCLearnerNotReady, rpctypes.ErrGRPCClusterVersionUnavailable,
			errors.New("raft proposal dropped"), // raft.ErrProposalDropped, which etcd passes on
			// Only reads, watches and lease renewals return these.
			rpctypes.ErrGRPCLeaderChanged, rpctypes.ErrGRPCTimeoutWaitAppliedIndex, rpctypes.ErrGRPCWatchCanceled,
			// The client has to authenticate again.
			rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision,
		},
		Permanent: {
			// The request is invalid.
			rpctypes.ErrGRPCEmptyKey, rpctypes.ErrGRPCValueProvided, rpctypes.ErrGRPCLeaseProvided, rpctypes.ErrGRPCTooManyOps,
			rpctypes.ErrGRPCDuplicateKey, rpctypes.ErrGRPCInvalidClientAPIVersion, rpctypes.ErrGRPCInvalidSortOption,
			rpctypes.ErrGRPCRequestTooLarge, rpctypes.ErrGRPCLeaseTTLTooLarge,
			// The appliers check a whole transaction for these before they execute any of it.
			rpctypes.ErrGRPCKeyNotFound, rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCFutureRev, rpctypes.ErrGRPCLeaseNotFound,
			rpctypes.ErrGRPCLeaseExist, rpctypes.ErrGRPCCorrupt, rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserEmpty,
			// Membership.
			rpctypes.ErrGRPCMemberExist, rpctypes.ErrGRPCPeerURLExist, rpctypes.ErrGRPCMemberBadURLs, rpctypes.ErrGRPCMemberNotFound,
			rpctypes.ErrGRPCMemberNotLearner, rpctypes.ErrGRPCTooManyLearners, rpctypes.ErrGRPCClusterIDMismatch,
			rpctypes.ErrGRPCBadLeaderTransferee,
			// Users and roles.
			rpctypes.ErrGRPCAuthFailed, rpctypes.ErrGRPCAuthNotEnabled, rpctypes.ErrGRPCInvalidAuthMgmt, rpctypes.ErrGRPCRootUserNotExist,
			rpctypes.ErrGRPCRootRoleNotExist, rpctypes.ErrGRPCUserAlreadyExist, rpctypes.ErrGRPCUserNotFound, rpctypes.ErrGRPCRoleAlreadyExist,
			rpctypes.ErrGRPCRoleNotFound, rpctypes.ErrGRPCRoleEmpty, rpctypes.ErrGRPCRoleNotGranted, rpctypes.ErrGRPCPermissionNotGiven,
			rpctypes.ErrGRPCPermissionNotGranted,
			// Downgrades.
			rpctypes.ErrGRPCWrongDowngradeVersionFormat, rpctypes.ErrGRPCInvalidDowngradeTargetVersion, rpctypes.ErrGRPCDowngradeInProcess,
			rpctypes.ErrGRPCNoInflightDowngrade,
		},
	}
}
