package capacity

// When the cluster is full, a client that holds a job may still store a little more data, so that it can
// finish the job. This allowance is called the overdraft. The guard cannot tell which job a write belongs
// to: Python clients, TypeScript clients and scripts write through a different session, and producers often
// share a principal with their workers. The guard therefore limits the overdraft for the whole cluster
// rather than per job.
//
// The overdraft is measured from a baseline, which is the smallest total size of the payloads since the
// cluster became full. Every acknowledged job therefore makes room for more results. The baseline can be
// far above the limit, so a cluster can drain its jobs even after a restart with less memory, or after
// other files have taken its disk space. A new leader uses the current size as its baseline, because it
// does not know what earlier leaders admitted.

// An overdraftKey identifies an overdraft. Each resource has two overdrafts. The smaller one is for messages sent to a
// channel that already has a backlog, because such messages probably come from a producer. This keeps the larger
// overdraft available for workers' results.
type overdraftKey struct {
	resource  Resource
	toBacklog bool
}

type overdraft struct {
	baseline int64 // size of the payloads without the overdraft
	lent     int64 // total demand admitted since the payloads were at the baseline
}

// admitsPayload handles requests of class Payloads for [Guard.admits].
func (g *Guard) admitsPayload(l *Limit, r *Request, load Load) bool {
	room := l.room(Payloads, load, 0)
	usesReserve := room < 0 && l.room(Payloads, load, l.Reserve/2) >= 0 &&
		(r.Finishes || storedBy(g.state.Ledger(), r.Client, r.Payload)+g.pendingPayloads.Load()+bytesOf(r.Demand) <= l.little())
	results, backlog := overdraftKey{l.Resource, false}, overdraftKey{l.Resource, true}

	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case room >= 0:
		delete(g.overdrafts, results)
		delete(g.overdrafts, backlog)
		return true
	case usesReserve: // this write must not use up the overdraft for results
		if o, ok := g.overdrafts[results]; ok {
			o.baseline += bytesOf(r.Demand)
			g.overdrafts[results] = o
		}
		return true
	case !r.HoldsJob && !r.Finishes:
		return false
	case r.Backlog > l.little():
		return g.overdraw(backlog, load[Payloads], bytesOf(r.Demand), room, l.little()/2)
	default:
		return g.overdraw(results, load[Payloads], bytesOf(r.Demand), room, l.little())
	}
}

// overdraw charges a demand to the overdraft with the given key. If the overdraft has too little room, overdraw
// charges nothing and returns false. The size argument is the total size of the payloads, and room is the space left;
// both already account for the demand. The limit argument is the maximum size of the overdraft.
// The caller must hold mu.
func (g *Guard) overdraw(key overdraftKey, size, demand, room, limit int64) bool {
	o, before := g.overdrafts[key], size-demand
	// An op uses at most twice its demand. Any growth beyond that has another cause, such as stored
	// results, so it raises the baseline instead of counting against the overdraft.
	if o.baseline = max(o.baseline, before-2*o.lent); o.baseline >= before {
		o = overdraft{baseline: before}
	}
	// Require extra room in proportion to the demand, so that large writes leave room for smaller ones.
	fits := min(size-o.baseline, -room)+2*demand <= limit
	if fits {
		o.lent += demand
	}
	g.overdrafts[key] = o
	return fits
}
