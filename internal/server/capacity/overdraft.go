package capacity

// A client that holds a job may store a little more on a full cluster, so that it can finish the job.
// The guard cannot tell which job a write belongs to: Python, TypeScript and scripts use another session
// for it, and producers often share a principal with their workers. The guard therefore limits the
// overdraft for the whole cluster rather than per job.
//
// The overdraft is measured from the lowest size that the payloads have had since the cluster became
// full, so every acknowledged job makes room for further results. This baseline can be far above the
// limit, so a cluster can drain even after a restart with less memory, or after other files have taken
// its disk space. A new leader starts from the current size, because it does not know what was admitted
// before.

// An overdraftKey identifies an overdraft. Writes that add to a backlog probably come from a producer.
// They have a separate and smaller overdraft, so that they leave room for results.
type overdraftKey struct {
	resource  Resource
	toBacklog bool
}

type overdraft struct {
	baseline int64 // size of the payloads without the overdraft
	lent     int64 // total demand admitted since the payloads were at the baseline
}

// admitsPayload implements admits for class Payloads.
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

// overdraw reports whether a demand fits in the overdraft, and if so, records it. size is the payloads'
// total size and room is the space left; both already account for the demand. The last argument is the
// overdraft's limit. The caller must hold mu.
func (g *Guard) overdraw(key overdraftKey, size, demand, room, limit int64) bool {
	o, before := g.overdrafts[key], size-demand
	// An op uses at most twice its demand. Any further growth, such as stored results, is not an overdraft.
	if o.baseline = max(o.baseline, before-2*o.lent); o.baseline >= before {
		o = overdraft{baseline: before}
	}
	fits := min(size-o.baseline, -room)+2*demand <= limit // large writes leave room for smaller ones
	if fits {
		o.lent += demand
	}
	g.overdrafts[key] = o
	return fits
}
