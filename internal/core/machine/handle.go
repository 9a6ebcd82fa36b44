package machine

import (
	"io"
	"iter"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
)

// A Handle is a [Machine] behind an interface, for the server and the packages above it. Machine documents the methods.
//
// It saves compile time. Go instantiates the methods of every generic table again in each package that can reach
// a Machine, even through a pointer, an unexported field or a method signature. No signature in this file may
// therefore name Machine or Snapshot, and the constructors must not be inlined. Package arch checks the result.
type Handle interface {
	Describe(on core.Object) *Description
	Traits(on core.Object) core.Properties
	HasIdleTimeout(on core.Object) bool
	CheckKeyOp(op *keyop.Op, elapsed int64) KeyCheck
	Places() []core.SessionID
	Apply(index uint64, increment int64, commands []Command) ([]any, []Event)
	Read(r *Read) ReadResult
	Ledger() *quota.Ledger
	ChannelLimit() int64
	Restoring() bool
	Hash() uint64
	Index() uint64
	Clock() core.Clock
	NextDue() (at core.Clock, ok bool)
	AwaitsTime() bool
	Cluster() string
	Version() uint64
	LastToken() core.Token
	Sources() []string
	OpensAt() core.Clock
	Restored() bool
	Used() bool
	Lease(s core.SessionID) (secret Secret, ttl int64, ok bool)
	Counts() Counts
	Size() Size
	Forecast(s core.SessionID, request string, op *Op) Forecast
	NumWaiting(on core.Object) int64
	Changes() []Change
	Revision() uint64
	Unsearched() uint64
	View(elapsed int64) View
	ShardSetOf(on core.Object, note string) string
	OwnedShardSets() iter.Seq[string]
	WaitGraph(on core.Object, most int) WaitGraph
	Freeze() Frozen
}

// A Frozen is a [Snapshot] behind an interface; see [Handle].
type Frozen interface {
	io.WriterTo
	Info() SnapshotInfo
}

// A View is a copy of a Machine for queries that might read the entire state. One goroutine may use
// the View while the machine applies entries. No log entry depends on the results of queries, so they
// can differ between versions.
//
// View is an interface for the same reason as [Handle]. Its methods are documented on type view.
type View interface {
	Index() uint64
	Describe(on core.Object) *Description
	Traits(on core.Object) core.Properties
	ListObjects(l *List) ObjectList
	Read(r *Read) ReadResult
	Waiters(on core.Object, page Page) WaiterPage
	CountDeadLetters(in core.Object) map[string]int64
	DeadLetters(of core.Object, n int) (letters []core.DeadLetter)
	Sessions() SessionList
	Session(id core.SessionID) (info SessionInfo, ok bool)
	NumShards(set string) int
	Charges(add func(quota.Charge))
	Ledger() *quota.Ledger
	Queues() iter.Seq[channel.Queue]
	Queue(on core.Object) Queue
	Jobs(on core.Object, from channel.Cursor) iter.Seq[Job]
	Letters(of core.Object) iter.Seq[channel.Letter]
	Deletable(from core.Object, prefix string) iter.Seq[Deletable]
	PlanRevoke(c quota.Client, now bool) (p StepResult)
	PlanPurge(name string, onlyDelayed bool) (p StepResult)
}

// NewHandle is like [New] but returns a Handle.
//
//go:noinline
func NewHandle() Handle { return New() }

// RestoreHandle is like [Restore] but returns a Handle.
//
//go:noinline
func RestoreHandle(r io.Reader) (Handle, error) {
	m, err := Restore(r)
	if err != nil {
		return nil, err
	}
	return m, nil
}

// Freeze is like [Machine.Snapshot] but returns a Frozen.
func (m *Machine) Freeze() Frozen { return m.Snapshot() }
