package quota

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

// A SessionTable maps sessions to their clients. It is an interface because package session, which
// implements it, imports this package.
type SessionTable interface {
	Client(core.SessionID) Client
}

// A Ledger tracks the usage and quotas of all clients. All tables in a state machine share one ledger.
// It is not safe for concurrent use, even for reads, because reads may update the cache. Use NewLedger
// to create one.
type Ledger struct {
	quotas   cow.Table[Client, Quota] // clients with the zero Quota are omitted
	reserve  bool
	exact    bool
	lends    bool
	sessions SessionTable // nil if all sessions belong to Nobody

	// These fields are derived.
	used   cow.Index[Client, Amounts] // clients that use nothing are omitted
	total  Amounts
	limits Amounts // cluster-wide limits
	cached account // write-back cache for one entry of the used index; consecutive ops usually share a client

	// These fields are valid only during an op.
	caller  Client
	refusal Usage
}

type account struct {
	client Client
	used   Amounts
	quota  Quota
	dirty  bool
}

// NewLedger returns an empty ledger. The reserve is disabled until AddReserve is called.
func NewLedger() *Ledger {
	l := &Ledger{quotas: cow.NewTable[Client, Quota](), used: cow.NewIndex[Client, Amounts]()}
	l.applyQuotas()
	return l
}

// Copy returns an independent copy in O(1). The caller must then call SetSessions on the copy.
func (l *Ledger) Copy() *Ledger {
	c := *l
	c.quotas, c.used = l.quotas.Copy(), l.used.Copy()
	return &c
}

// SetSessions sets the table that the ledger uses to look up a session's client.
func (l *Ledger) SetSessions(t SessionTable) { l.sessions = t }

// AddReserve raises the cluster limits from one default share to two. The state machine calls it at
// version 9.
func (l *Ledger) AddReserve() {
	l.reserve = true
	l.applyQuotas()
}

// HasReserve reports whether AddReserve was called.
func (l *Ledger) HasReserve() bool { return l.reserve }

// SetExact enables rule Q5. The state machine calls it at version 10.
func (l *Ledger) SetExact() { l.exact = true }

// IsExact reports whether SetExact was called.
func (l *Ledger) IsExact() bool { return l.exact }

// EnableJobOverdraft enables the overdraft of [Ledger.AdmitSend]. The state machine calls it at version 11.
func (l *Ledger) EnableJobOverdraft() { l.lends = true }

// SetQuota replaces the quota of a client or of the Cluster.
func (l *Ledger) SetQuota(c Client, q Quota) {
	if q == (Quota{}) {
		l.quotas.Delete(c)
	} else {
		l.quotas.Put(c, q)
	}
	l.applyQuotas()
}

// Quotas yields the quotas that differ from the default.
func (l *Ledger) Quotas() iter.Seq2[Client, Quota] { return l.quotas.All() }

// applyQuotas recomputes the fields that are derived from the quotas.
func (l *Ledger) applyQuotas() {
	l.cached.quota, _ = l.quotas.Get(l.cached.client)
	cluster, _ := l.quotas.Get(Cluster)
	for r := range Resources() {
		if l.limits[r] = resources[r].share; l.reserve {
			l.limits[r] = cmp.Or(cluster.Limits[r], r.Max())
		}
	}
}

// load returns a client's account. The pointer is valid until the next call to load.
func (l *Ledger) load(c Client) *account {
	a := &l.cached
	if a.client != c {
		l.flush()
		a.client = c
		a.used, _ = l.used.Get(c)
		a.quota, _ = l.quotas.Get(c)
	}
	return a
}

func (l *Ledger) flush() {
	switch a := &l.cached; {
	case !a.dirty:
	case a.used == Amounts{}:
		l.used.Delete(a.client)
	default:
		l.used.Put(a.client, a.used)
	}
	l.cached.dirty = false
}

// ClientOf returns the client of a session.
func (l *Ledger) ClientOf(s core.SessionID) Client {
	if l.sessions == nil {
		return Nobody
	}
	return l.sessions.Client(s)
}

// Add charges n units of a resource to a client. Pass a negative n when the client frees them.
func (l *Ledger) Add(c Client, r Resource, n int64) {
	a := l.load(c)
	a.used[r] += n
	a.dirty = true
	l.total[r] += n
}

// AddFor is like Add, but charges the given session's client.
func (l *Ledger) AddFor(s core.SessionID, r Resource, n int64) { l.Add(l.ClientOf(s), r, n) }

// Usage returns how much of a resource a client, or the Cluster, uses and may use.
func (l *Ledger) Usage(c Client, r Resource) Usage {
	if c == Cluster {
		return Usage{c, r, l.total[r], l.limits[r]}
	}
	a, share := l.load(c), l.limits[r]
	if l.reserve && r.IsQuota() {
		share = (share + 1) / 2
	}
	if c != Nobody && (r == RedisKeys || r == Waits) {
		share = min(share, NamedShare)
	}
	return Usage{c, r, a.used[r], cmp.Or(a.quota.Limits[r], share)}
}

// Clients returns a sorted list of the clients with nonzero usage.
func (l *Ledger) Clients() []Client {
	l.flush()
	return slices.Collect(l.used.Keys(Nobody))
}

// Exceeds reports whether n more units of a resource would put a client over a limit. If so, it
// returns that limit (rule Q2).
func (l *Ledger) Exceeds(c Client, r Resource, n int64) (Usage, bool) {
	return l.exceeds(c, r, demand{own: n, total: n})
}

// A demand describes how a call would change the usage of a resource.
type demand struct {
	own, total int64 // how much the client's usage (own) and the cluster's usage (total) would grow
	overdraft  int64 // amount by which the call may exceed the limits
	send       Send  // zero unless the call is a send
}

func (l *Ledger) exceeds(c Client, r Resource, d demand) (Usage, bool) {
	own, all := l.Usage(c, r), l.Usage(Cluster, r)
	available := all.Limit
	if l.reserve && own.Used+d.own > all.Limit/100 {
		available -= all.Limit / 10
	}
	switch {
	case d.own > 0 && own.Used+d.own > own.Limit+l.overdraft(d, own.Limit/10):
		return own, true
	case d.total > 0 && all.Used+d.total > available+l.overdraft(d, all.Limit/20) && !(r == Sessions && (c == Nodes || l.load(c).quota.Admin)):
		return all, true
	}
	return Usage{}, false
}

// overdraft returns the amount by which a call may exceed a limit. The forJobs argument is the part of that
// limit that jobs may borrow (rule Q7).
func (l *Ledger) overdraft(d demand, forJobs int64) int64 {
	switch {
	case !l.lends || !d.send.HoldsJob:
		return d.overdraft
	case d.send.Backlog == 0:
		return forJobs + d.send.Size
	}
	return max(forJobs-d.send.Backlog, 0)
}

// SetCaller starts an op on behalf of the given client.
func (l *Ledger) SetCaller(c Client) { l.caller, l.refusal = c, Usage{} }

// Caller returns the client that issued the current op. Anything that the op creates is charged to
// this client.
func (l *Ledger) Caller() Client { return l.caller }

// Admit checks whether the caller may use n more units of a resource. It returns 0 if so. Otherwise
// it returns core.Limit and the limit that would be exceeded.
func (l *Ledger) Admit(r Resource, n int64) (core.Code, int64) {
	return l.admit(r, demand{own: n, total: n})
}

// AdmitWait is like Admit for one waiting call of a client that holds the given number of jobs (rule Q7).
func (l *Ledger) AdmitWait(jobs int64) (core.Code, int64) {
	return l.admit(Waits, demand{own: 1, total: 1, overdraft: jobs})
}

// AdmitReplacement is like Admit for a call that also frees an amount that is charged to owner.
func (l *Ledger) AdmitReplacement(r Resource, n int64, owner Client, freed int64) (core.Code, int64) {
	switch {
	case owner == l.caller:
		return l.Admit(r, n-freed)
	case l.exact:
		return l.admit(r, demand{own: n, total: n - freed})
	}
	return l.Admit(r, n)
}

// AdmitOnceResult is like Admit for the result of a Once that is already running (rule Q5).
func (l *Ledger) AdmitOnceResult(size int64) (core.Code, int64) {
	if !l.exact {
		return l.Admit(OnceBytes, size)
	}
	return l.admit(OnceBytes, demand{own: size, total: size, overdraft: OnceOverdraft})
}

// A Send describes a call that adds an element to a channel. Sizes are in units of [ChannelBytes].
type Send struct {
	Size     int64 // of the element
	Backlog  int64 // size of the elements that are already in the channel
	HoldsJob bool  // the sending client holds an unacknowledged element of any channel
}

func (s Send) demand() demand { return demand{own: s.Size, total: s.Size, send: s} }

// AdmitSend is like Admit for a send, which may get an overdraft (rule Q7).
func (l *Ledger) AdmitSend(s Send) (core.Code, int64) { return l.admit(ChannelBytes, s.demand()) }

// RejectsSend reports whether AdmitSend would reject a send by the given client.
func (l *Ledger) RejectsSend(c Client, s Send) bool {
	_, exceeds := l.exceeds(c, ChannelBytes, s.demand())
	return exceeds
}

func (l *Ledger) admit(r Resource, d demand) (core.Code, int64) {
	u, exceeds := l.exceeds(l.caller, r, d)
	if !exceeds {
		return 0, 0
	}
	l.refusal = u
	return core.Limit, u.Limit
}

// Refusal returns the encoded Usage that caused Admit to reject the current op. It returns "" if the
// op was not rejected.
func (l *Ledger) Refusal() string {
	if l.refusal == (Usage{}) {
		return ""
	}
	return l.refusal.Encode()
}

// Recount recomputes the usage from scratch. The charges function must call its argument once for
// each charge.
func (l *Ledger) Recount(charges func(func(Charge))) {
	l.used, l.total, l.cached.used = cow.NewIndex[Client, Amounts](), Amounts{}, Amounts{}
	charges(func(c Charge) { l.Add(c.Client, c.Resource, c.N) })
	l.flush()
}

// Check returns an error if Recount would change the usage, or if the running hash is wrong.
func (l *Ledger) Check(charges func(func(Charge))) error {
	l.flush()
	c := l.Copy()
	c.Recount(charges)
	if got, want := maps.Collect(l.used.All()), maps.Collect(c.used.All()); !maps.Equal(got, want) || l.total != c.total {
		return fmt.Errorf("the clients use %v, counted as %v with a total of %v", want, got, l.total)
	}
	return l.quotas.Check()
}

// Sum returns a hash of the quotas. Replicas compare hashes to detect divergence.
func (l *Ledger) Sum() uint64 { return l.quotas.Sum() }

// Save emits the quota records.
func (l *Ledger) Save(emit func([]byte) error) error { return l.quotas.Save(emit) }

// Restore loads the records written by Save into a new ledger. The caller must then call Recount.
func (l *Ledger) Restore(take func() (*wire.Decoder, error)) error {
	defer l.applyQuotas()
	return l.quotas.Restore(take, func(d *wire.Decoder) (Client, Quota) { return DecodeClient(d), DecodeQuota(d) })
}
