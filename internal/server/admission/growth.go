package admission

import (
	"context"
	"slices"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/usage"
)

// This file checks ops that would grow the state before those ops reach the log. An op is rejected if the nodes have no
// room for it, or if the state machine would reject it anyway for exceeding a quota.

// largePayload is the payload size at which checking an op's quota in advance becomes cheaper than
// replicating the op.
const largePayload = 4 << 10

// These values encode why an op was rejected. LimitGrowth stores one in the N field of an OpRefuse, in place
// of a limit, and the state machine returns it in the op's outcome. The values are written to the log, so
// they must never be reordered.
const (
	overMapQuota int64 = -1 - iota
	overChannelQuota
	outOfMemory
	outOfStorage
	outOfEtcdDatabase
)

func reasonOf(r capacity.Resource) int64 {
	switch r {
	case capacity.Memory:
		return outOfMemory
	case capacity.EtcdDatabase:
		return outOfEtcdDatabase
	default:
		return outOfStorage
	}
}

// LimitGrowth replaces an op with OpRefuse if there is no room for it. Otherwise it adds the op's demand
// to r, which the caller must pass to ReleaseGrowth. An OpNack is never replaced, but may lose its reason.
// The request ID is empty if the session has a stream.
func (c *Controller) LimitGrowth(r *capacity.Reservation, s core.SessionID, request string, op *machine.Op) {
	d := op.Demand()
	if d.Records == 0 {
		return
	}
	if op.Type == machine.OpNack {
		c.limitReason(r, d, c.cfg.Forecast(s, request, op), op)
		return
	}
	if d.Bytes < largePayload && c.cfg.Capacity.Fits(d) {
		c.cfg.Capacity.Reserve(r, d)
		return
	}
	f := c.cfg.Forecast(s, request, op)
	var exhausted capacity.Resource
	if f.Grows {
		exhausted = c.cfg.Capacity.Exhausted(&capacity.Request{Class: capacity.ClassOf(d), Demand: d, Forecast: f})
	}
	if exhausted == "" && c.cfg.Capacity.DatabaseRejects(d, f.Grows) {
		exhausted = capacity.EtcdDatabase
	}
	reason := reasonOf(exhausted)
	switch {
	case f.OverQuota && d.Payload == quota.MapBytes:
		reason = overMapQuota
	case f.OverQuota:
		reason = overChannelQuota
	case exhausted == "" && !f.Grows:
		c.cfg.Capacity.ReserveHistory(r, d)
		return
	case exhausted == "":
		c.cfg.Capacity.Reserve(r, d)
		return
	}
	*op = machine.Op{Seq: op.Seq, Type: machine.OpRefuse, N: reason}
}

// limitReason keeps the reason of an OpNack out of its dead letter unless there is room to spare (rule E15).
func (c *Controller) limitReason(r *capacity.Reservation, d machine.Demand, f machine.Forecast, op *machine.Op) {
	switch {
	case !f.OverQuota && c.cfg.Capacity.HasSpareRoom(d):
		c.cfg.Capacity.Reserve(r, d)
	case c.cfg.MachineVersion() >= core.LatestVersion:
		op.OmitReason = true
	case core.ReportsFullCluster(op.Value): // the text decides whether the attempt counts
		op.Value = core.ClusterIsFull + " space"
	default: // dead letters with equal reasons share their memory
		op.Value = "(omitted)"
	}
}

// ReleaseGrowth frees the space that LimitGrowth reserved, once the proposal has been applied or has failed.
func (c *Controller) ReleaseGrowth(r capacity.Reservation) { c.cfg.Capacity.Release(r) }

// AdmitSession returns an error if the caller's quota or the nodes have no room for a new session.
func (c *Controller) AdmitSession(ctx context.Context, action string) error {
	caller, client := CallerOf(ctx), c.SessionClient(ctx)
	if u, exceeds := c.cfg.Ledger().Exceeds(client, quota.Sessions, 1); exceeds {
		c.cfg.Refusals.Add(telemetry.LimitSessions, 1)
		return c.TooManySessions(caller, action, u.Encode())
	}
	return c.checkRoom(caller, &capacity.Request{Class: capacity.Coordination}, action, telemetry.LimitSessions)
}

// checkRoom returns an error if the nodes have no room for another session or watch of the caller.
func (c *Controller) checkRoom(caller *Caller, r *capacity.Request, action string, counter telemetry.Limit) error {
	// Never reject a node's own session, because Redis clients need it to release their keys.
	if caller != nil && caller.isNode {
		return nil
	}
	r.Client = c.clientOf(caller)
	exhausted := c.cfg.Capacity.Exhausted(r)
	if exhausted == "" {
		return nil
	}
	c.cfg.Refusals.Add(counter, 1)
	u, why := c.explainCapacity(caller, reasonOf(exhausted))
	return capacityError(action, why.Cause.Error(), why.Hint, u)
}

// ExplainLimit stores the explanation of a core.Limit outcome in its Data, and the limit in its Value.
func (c *Controller) ExplainLimit(caller *Caller, o *protocol.Outcome) {
	if u, ok := c.exceededQuota(caller, o); ok {
		o.Value, o.Data = u.Limit, c.ExplainQuota(caller, u).Error()
	} else if o.Value < 0 {
		u, why := c.explainCapacity(caller, o.Value)
		o.Value, o.Data = u.Max, why.Error()
	} else {
		_, cause, hint := protocol.LimitText(o.Value)
		o.Data = cause + "; " + hint
	}
}

// LimitError returns the error for a unary call whose outcome is core.Limit. It returns nil for fixed
// limits, which package protocol explains.
func (c *Controller) LimitError(caller *Caller, action string, o *protocol.Outcome) error {
	const retry = "; then retry" + protocol.UnderAnotherID
	if u, ok := c.exceededQuota(caller, o); ok {
		why := c.ExplainQuota(caller, u)
		return protocol.QuotaError(action, why.Cause.Error(), why.Hint+retry, u)
	}
	if o.Value >= 0 {
		return nil
	}
	u, why := c.explainCapacity(caller, o.Value)
	return capacityError(action, why.Cause.Error(), why.Hint+retry, u)
}

// exceededQuota reports whether an op was rejected for exceeding a quota. If so, it returns that quota's usage.
func (c *Controller) exceededQuota(caller *Caller, o *protocol.Outcome) (quota.Usage, bool) {
	resource := quota.MapBytes
	switch o.Value {
	case overMapQuota:
	case overChannelQuota:
		resource = quota.ChannelBytes
	default:
		return quota.DecodeUsage(o.Data)
	}
	ledger, client := c.cfg.Ledger(), c.clientOf(caller)
	if u, exceeds := ledger.Exceeds(client, resource, core.MaxValue); exceeds {
		return u, true
	}
	return ledger.Usage(client, resource), true // space has been freed since the rejection
}

// explainCapacity describes the current usage of the resource that caused a rejection.
func (c *Controller) explainCapacity(caller *Caller, reason int64) (capacity.Usage, *rpcerror.Error) {
	usages := c.cfg.Capacity.Usages()
	i := slices.IndexFunc(usages, func(u capacity.Usage) bool { return !u.Assumed && reasonOf(u.Resource) == reason })
	if i < 0 { // the voter with that limit has been removed since the rejection
		return capacity.Usage{}, rpcerror.New("", "a node was low on memory or disk space", "check `coordctl usage`")
	}
	return usages[i], usage.ExplainCapacity(c.cfg.Capacity, usages[i], c.Reader(caller))
}

// Reader returns the client whose usage the caller may see, or quota.Cluster if it may see all clients.
func (c *Controller) Reader(caller *Caller) quota.Client {
	if c.seesAllClients(caller) {
		return quota.Cluster
	}
	return c.clientOf(caller)
}

func capacityError(action, cause, hint string, u capacity.Usage) error {
	return apierror.New(coordv1.Reason_REASON_LIMIT, action, cause, hint, map[string]string{
		apierror.MetaValue: strconv.FormatInt(u.Max, 10), apierror.MetaLimit: apierror.LimitCapacity, apierror.MetaResource: u.Resource.QuotaName(),
	})
}
