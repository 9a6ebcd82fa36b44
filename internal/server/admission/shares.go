package admission

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/operror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/server/usage"
)

// This file has a node's part in sharing the cluster. The state machine counts and refuses (package quota).

const (
	// A client gets quickRefusals in each refusalInterval at once, and further ones at its end. So a loop that ignores
	// them does not keep the log and the processors busy.
	quickRefusals   = 20
	refusalInterval = time.Second

	// maxPendingBytes is how much of one client may wait for its commit: half of what the log accepts.
	maxPendingBytes = 32 << 20

	commandOverhead = 64 // as the log counts it
)

// SessionClient returns the client to which a new session of the caller counts (rule Q1).
func (c *Controller) SessionClient(ctx context.Context) quota.Client {
	switch caller := CallerOf(ctx); {
	case c.cfg.MachineVersion() < core.VersionOfQuotas:
		return quota.Nobody // an older node would stop at the field
	case caller != nil && caller.isNode:
		return quota.Nodes
	default:
		return c.clientOf(caller)
	}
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

// ReadableKinds returns the kinds of which the caller may read all objects with a prefix.
func (c *Controller) ReadableKinds(ctx context.Context, prefix string) (kinds []core.Kind) {
	for k := range core.Kinds() {
		all := rights.Resource{Kind: rights.Kind(k), Name: prefix, Prefix: true}
		if _, why := c.missingPermission(CallerOf(ctx), []Permission{{rights.Read, all}}); why == "" {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// ExplainQuota says why a quota has refused a call, as far as the caller may know that.
func (c *Controller) ExplainQuota(caller *Caller, u quota.Usage) *operror.Error {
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

// RefusalDelay notes that a limit has refused n calls of the caller, and returns for how long the answers should wait.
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

// DelayRefusal waits for RefusalDelay, or until ctx ends.
func (c *Controller) DelayRefusal(ctx context.Context, caller *Caller) {
	select {
	case <-time.After(c.RefusalDelay(caller, 1)):
	case <-ctx.Done():
	}
}

// AdmitProposal counts a command of the caller until ProposalEnded. It refuses one that is not urgent if too much of
// the caller waits for the log, so that the log does not have to refuse other clients.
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

// ProposalEnded ends what AdmitProposal has counted.
func (c *Controller) ProposalEnded(caller *Caller, bytes int) {
	if client := c.clientOf(caller); client != quota.Nobody {
		c.quotas.mu.Lock()
		defer c.quotas.mu.Unlock()
		c.quotas.usages[client].open[usagePending] -= bytes + commandOverhead
	}
}
