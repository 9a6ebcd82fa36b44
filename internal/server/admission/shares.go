package admission

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/server/usage"
)

// This file implements a node's part of the cluster-wide quotas. The quotas themselves are enforced by the state
// machine; see package quota.

const (
	// In each refusalInterval, a client's first quickRefusals rejections are sent immediately, and the rest at the end
	// of the interval. A tight retry loop therefore cannot keep the log and the CPUs busy.
	quickRefusals   = 20
	refusalInterval = time.Second

	// maxPendingBytes limits one client's uncommitted data to half of what the log accepts.
	maxPendingBytes = 32 << 20

	commandOverhead = 64 // bytes that the log adds to each command's size
)

// SessionClient returns the client whose quota the caller's new session counts against (rule Q1).
func (c *Controller) SessionClient(ctx context.Context) quota.Client {
	caller := CallerOf(ctx)
	if caller != nil && caller.isNode {
		return quota.Nodes
	}
	return c.clientOf(caller)
}

// SeesAllClients reports whether the caller may know what other clients use.
func (c *Controller) SeesAllClients(ctx context.Context) bool { return c.seesAllClients(CallerOf(ctx)) }

func (c *Controller) seesAllClients(caller *Caller) bool {
	_, why := c.missingPermission(caller, readCluster())
	return why == ""
}

// SeesEverything reports whether no response needs to hide anything from the caller.
func (c *Controller) SeesEverything(ctx context.Context) bool {
	return c.SeesAllClients(ctx) && len(c.ReadableKinds(ctx, "")) == core.NumKinds
}

func readCluster() []Permission {
	return []Permission{{rights.Read, rights.Resource{Kind: rights.Cluster}}}
}

// ReadableKinds returns the kinds for which the caller may read every object under a prefix.
func (c *Controller) ReadableKinds(ctx context.Context, prefix string) (kinds []core.Kind) {
	for k := range core.Kinds() {
		all := rights.Resource{Kind: rights.Kind(k), Name: prefix, Prefix: true}
		if _, why := c.missingPermission(CallerOf(ctx), []Permission{{rights.Read, all}}); why == "" {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// ExplainQuota explains why a quota rejected a call, revealing only what the caller may know.
func (c *Controller) ExplainQuota(caller *Caller, u quota.Usage) *rpcerror.Error {
	if u.Client == quota.Cluster && c.seesAllClients(caller) {
		return usage.Explain(u, c.cfg.Ledger())
	}
	return usage.Explain(u, nil)
}

// TooManySessions returns the error for machine.RefusedLimit with its data.
func (c *Controller) TooManySessions(caller *Caller, action, data string) error {
	u, _ := quota.DecodeUsage(data)
	why := c.ExplainQuota(caller, u)
	return protocol.QuotaError(action, why.Cause.Error(), why.Hint, u)
}

// RefusalDelay records that a limit rejected n of the caller's calls, and returns how long to delay the responses.
func (c *Controller) RefusalDelay(caller *Caller, n int) time.Duration {
	c.quotas.mu.Lock()
	defer c.quotas.mu.Unlock()
	of := c.quotas.of(c.clientOf(caller))
	if now := time.Now(); !now.Before(of.intervalEnd) {
		of.refusals, of.intervalEnd = 0, now.Add(refusalInterval)
	}
	if of.refusals += n; of.refusals > quickRefusals {
		return time.Until(of.intervalEnd)
	}
	return 0
}

// DelayRefusal waits for RefusalDelay, or until ctx is cancelled.
func (c *Controller) DelayRefusal(ctx context.Context, caller *Caller) {
	sleep.For(ctx, c.RefusalDelay(caller, 1))
}

// AdmitProposal counts the caller's command until ProposalEnded is called. It rejects a non-urgent command if the
// caller has too much uncommitted data, so that the log does not have to reject other clients.
func (c *Controller) AdmitProposal(caller *Caller, action string, bytes int, urgent bool) error {
	client := c.clientOf(caller)
	if client == quota.Nobody {
		return nil
	}
	c.quotas.mu.Lock()
	defer c.quotas.mu.Unlock()
	pending := &c.quotas.of(client).open[usagePending]
	if *pending+bytes > maxPendingBytes && !urgent {
		return apierror.Overloaded(action, fmt.Sprintf("%d MiB from %s are waiting to be committed", maxPendingBytes>>20, client))
	}
	*pending += bytes + commandOverhead
	return nil
}

// ProposalEnded releases what AdmitProposal counted.
func (c *Controller) ProposalEnded(caller *Caller, bytes int) {
	if client := c.clientOf(caller); client != quota.Nobody {
		c.quotas.mu.Lock()
		defer c.quotas.mu.Unlock()
		c.quotas.usages[client].open[usagePending] -= bytes + commandOverhead
	}
}
