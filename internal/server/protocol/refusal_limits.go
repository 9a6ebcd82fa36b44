package protocol

import (
	"fmt"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/latch"
	"coordd.dev/lock"
	"coordd.dev/table"
)

// explainLimit explains why a call was rejected by a fixed limit, as opposed to a quota.
func explainLimit(value int64) explanation {
	name, cause, hint := LimitText(value)
	return explanation{coordv1.Reason_REASON_LIMIT, cause, hint, map[string]string{
		apierror.MetaValue: strconv.FormatInt(value, 10), apierror.MetaLimit: name,
	}, nil}
}

// LimitText returns the name, cause and hint for a limit that is not a quota. The limit is identified by its
// value, since no two limits have the same one.
func LimitText(value int64) (name, cause, hint string) {
	switch value {
	case table.MaxEntries:
		name, cause, hint = "object", "the map has reached its limit of %d entries", "delete some entries, then retry"
	case table.MaxBytes:
		name, cause, hint = "object", "a map may have at most %d bytes", "delete entries, then retry"
	case machine.MaxWaiters:
		name, cause, hint = apierror.LimitWaiters, "the object has reached its limit of %d waiters", "retry later"
	case latch.MaxShares:
		name, cause, hint = "session", "the session has reached its limit of %d wait groups with unfinished tasks", "finish some tasks, then retry"
	case lock.MaxSlotRanges:
		name, cause, hint = apierror.LimitWaits, "the client has reached its limit of %d slot ranges", "release permits by count instead"
	default: // a result that was stored before version 9 does not say which limit applied
		name, cause, hint = "cluster", "the cluster has reached a limit of %d", "see coordctl usage, then retry"
	}
	return name, fmt.Sprintf(cause, value), hint
}

// QuotaError returns the error for a call that exceeded a quota or a cluster-wide limit.
func QuotaError(action, cause, hint string, u quota.Usage) error {
	return apierror.New(coordv1.Reason_REASON_LIMIT, action, cause, hint, map[string]string{
		apierror.MetaValue: strconv.FormatInt(u.Limit, 10), apierror.MetaLimit: limitName(u), apierror.MetaResource: u.Resource.String(),
	})
}

// limitName returns the name of the limit that applies to u. Clients and package apierror use the name to decide
// whether to retry after a delay.
func limitName(u quota.Usage) string {
	switch r := u.Resource; {
	case r == quota.Sessions:
		return apierror.LimitSessions
	case r == quota.ChannelBytes:
		return apierror.LimitElements
	case r == quota.WaitGroups:
		return apierror.LimitBalances
	case r == quota.Waits && u.Client != quota.Cluster && u.Client != quota.Nobody:
		return apierror.LimitClient
	case r.Kind() == 0:
		return apierror.LimitWaits
	}
	return "cluster"
}
