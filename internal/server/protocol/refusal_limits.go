package protocol

import (
	"fmt"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/latch"
	"coordd.dev/limiter"
	"coordd.dev/lock"
	"coordd.dev/table"
)

// explainLimit says which limit the op met, and whether it belongs to an object, a session or the
// cluster.
func explainLimit(op *machine.Op, value int64) explanation {
	where, why := "cluster", ""
	switch op.Type {
	case machine.OpMap:
		where, why = mapLimit(value)
	case machine.OpAdd:
		where = apierror.LimitBalances
		if why = "wait groups count the unfinished work of %d sessions, the most allowed; retry later"; value == latch.MaxShares {
			where, why = "session", "the session has unfinished work in %d wait groups, the most allowed; finish some, then ask again"
		}
	case machine.OpComplete:
		why = "the results of all onces together may have at most %d bytes; delete some, then ask again"
	case machine.OpResize:
		why = noSemaphores
	case machine.OpClose, machine.OpSetPolicy:
		why = noChannels
	case machine.OpLimiter:
		why = "there are %d limiters or reservations, the most allowed; delete or cancel some, or retry later"
	default:
		where, why = waitLimit(op.Wait.Arms, value)
	}
	return explanation{coordv1.Reason_REASON_LIMIT, fmt.Sprintf(why, value), map[string]string{
		apierror.MetaValue: strconv.FormatInt(value, 10), apierror.MetaLimit: where,
	}, nil}
}

func mapLimit(value int64) (where, why string) {
	switch value {
	case table.MaxEntries:
		return "object", "the map has %d entries, the most that one may have; delete some, then ask again"
	case table.MaxBytes:
		return "object", "a map may have at most %d bytes; delete entries, then ask again"
	case table.MaxMaps:
		return "cluster", "there are %d maps, the most allowed; delete some, then ask again"
	default:
		return "cluster", "all maps together may have at most %d bytes; delete entries, then ask again"
	}
}

// waitLimit returns the limit that a wait met. Some limits have the same value; then it is that of
// the first arm that can have met it.
func waitLimit(arms []core.Arm, value int64) (where, why string) {
	switch value {
	case machine.MaxWaiters:
		return apierror.LimitWaiters, "%d calls wait for this object, the most allowed; retry later"
	case machine.MaxWaitingBytes:
		return apierror.LimitWaits, "the elements that wait to be sent have %d bytes, the most allowed; retry later"
	}
	for _, a := range arms {
		switch {
		case a.On.Kind == core.Channel && a.Side == core.SideSend && value == channel.MaxStored:
			return apierror.LimitElements, "the elements of all channels together may have at most %d bytes; receive some, then ask again"
		case a.On.Kind == core.Once && value == latch.MaxStored:
			return "cluster", "the results of all onces together may have at most %d bytes; delete some, then ask again"
		case a.On.Kind == core.Once && value == latch.MaxOnces:
			return "cluster", "there are %d onces, the most allowed; delete some, then ask again"
		case a.On.Kind == core.Channel && a.Limit != core.AnyCapacity && value == channel.MaxChannels:
			return "cluster", noChannels
		case a.On.Kind == core.Semaphore && a.Limit != 0 && value == lock.MaxSemaphores:
			return "cluster", noSemaphores
		case a.On.Kind == core.Limiter && a.Limit != core.AnyCapacity && value == limiter.MaxLimiters:
			return "cluster", noLimiters
		}
	}
	return apierror.LimitWaits, "the cluster has %d calls that wait, the most allowed; retry later"
}

// These objects stay until somebody deletes them, so it does not help to wait.
const (
	noSemaphores = "there are %d semaphores, the most allowed; delete some, then ask again"
	noChannels   = "there are %d channels, the most allowed; delete some, then ask again"
)
