package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/table"
)

// A Command is an instruction to the state machine. A log entry contains any number of commands.
type Command interface{ command() }

// Bootstrap sets the cluster ID. If the ID is already set, the command only raises the lower bound for
// new fencing tokens (rule C1).
type Bootstrap struct {
	Cluster string // must match the cluster ID if one is already set
	Floor   core.Token
}

// Renew renews session leases. The proposer has already verified the sessions' secrets.
type Renew struct{ Sessions []core.SessionID }

// A Secret proves that a client owns a session.
type Secret = session.Secret

// A Range is an inclusive range of sequence numbers, from First to Last.
type Range struct{ First, Last core.Seq }

// Attach opens a session, moves a session to a new stream, or replaces a session with a new one (rule
// B1).
type Attach struct {
	Session        core.SessionID // the session to move; 0 opens a new one
	Secret         Secret
	Instance       uint64         // the client instance
	Epoch          uint64         // the stream's epoch
	Wanted         []Range        // seqs of Session or Replaces that the client wants; ascending and disjoint
	TTL            int64          // nanoseconds
	Metadata       string         // client-supplied description, at most MaxMetadata bytes
	Replaces       core.SessionID // the session that ends when the new one opens; 0 for none
	ReplacesSecret Secret
	Client         quota.Client // the client charged for a new session; empty before core.VersionOfQuotas
}

// A Frame is a batch of calls from a session's stream, in seq order.
type Frame struct {
	Session core.SessionID
	Epoch   uint64  // the stream's epoch
	Acked   []Range // seqs whose results the client has received
	Ops     []Op
}

// Revoke takes a session away from its client (rule A6).
type Revoke struct {
	Session core.SessionID
	Now     bool // end the session immediately instead of recalling its holds
}

// RevokeHold takes one hold away from its client (rule A9).
type RevokeHold struct {
	Hold core.ID
	On   core.Object // one of the hold's objects; the proposer has checked permission for it
	Now  bool        // end the hold immediately instead of recalling it
}

// EndPlaces dequeues Redis clients that have stopped polling for a lock (rule R9). Each queued client
// is represented by a special session, called a place. If a listed session is not a place, it is
// ignored.
type EndPlaces struct{ Sessions []core.SessionID }

// Open opens a session without a stream (rule B6).
type Open struct {
	Secret   Secret
	TTL      int64        // nanoseconds
	Metadata string       // client-supplied description, at most MaxMetadata bytes
	Client   quota.Client // the client charged for the session; empty before core.VersionOfQuotas
}

// A Call is a single request from a session that has no stream. If two Calls have the same request ID,
// the second is treated as a retry.
type Call struct {
	Session core.SessionID
	Secret  Secret
	Request string // request ID, at most session.MaxRequestID bytes; for OpEnd, the ID of the call to end
	Target  string // request ID of the call that Op targets, except for OpEnd
	Op      Op     // the machine sets Seq and Target
}

// Describe describes an object.
type Describe struct{ On core.Object }

// List lists objects whose names begin with Prefix.
type List struct {
	Kind   core.Kind // 0 lists all kinds
	Prefix string
	After  core.Object // the last object on the previous page
	Max    int64       // maximum number of objects
}

// Read reads a map without a session, and restarts its idle timer if it has one. Op is a Load or a Range.
type Read struct {
	On core.Object
	Op table.Op
}

// Upgrade switches the cluster to a newer state machine version. The command is proposed once every
// member supports that version. A node running an older build stops, because it cannot decode the
// command.
type Upgrade struct{ Version uint64 }

// Checkpoint makes every node record its state hash after this entry, so that the hashes can be
// compared.
type Checkpoint struct{}

// A HashReport contains the state hashes that the nodes recorded at a Checkpoint (rule H3).
type HashReport struct {
	Index  uint64 // log index of the Checkpoint
	Hashes []NodeHash
}

// A NodeHash is the state hash of a node.
type NodeHash struct {
	Node string
	Hash uint64
}

// MaxHashes limits the number of hashes in a HashReport. The limit is high enough to allow one hash
// per node in any cluster.
const MaxHashes = 64

// A WallTime records the leader's wall-clock time, so that object histories can show real timestamps.
// The state machine uses this time only to timestamp channel elements. It bases all decisions on the
// cluster clock, which pauses while there is no leader.
type WallTime struct{ Now int64 } // unix milliseconds

func (*Bootstrap) command() {}

func (*Renew) command() {}

func (*Attach) command() {}

func (*Frame) command() {}

func (*Revoke) command() {}

func (*RevokeHold) command() {}

func (*EndPlaces) command() {}

func (*Open) command() {}

func (*Call) command() {}

func (*Describe) command() {}

func (*List) command() {}

func (*Read) command() {}

func (*Upgrade) command() {}

func (*Checkpoint) command() {}

func (*HashReport) command() {}

func (*WallTime) command() {}

// Majority returns the hash reported by more than half of the nodes, if there is one.
func (v *HashReport) Majority() (hash uint64, ok bool) {
	votes := make(map[uint64]int, len(v.Hashes))
	for _, n := range v.Hashes {
		votes[n.Hash]++
		if 2*votes[n.Hash] > len(v.Hashes) {
			return n.Hash, true
		}
	}
	return 0, false
}

// An Op is a single call in a session.
type Op struct {
	Seq        core.Seq
	Type       OpType
	Unused     bool           // for OpEnd: the program never saw Target's grant; for OpNack: requeue the elements in Slots
	Permanent  bool           // for OpNack: dead-letter the element without further attempts
	OverLimit  bool           // for OpNack: the job ran into a limit of the cluster, so the attempt does not count
	OmitReason bool           // for OpNack: the leader found no room to store the reason
	Unfinished bool           // for OpAdd with a negative N: also cut the group short
	Wait       Wait           // for OpWait and OpCondWait
	Target     core.Seq       // the call whose wait or hold the op applies to
	N          int64          // meaning depends on Type
	On         core.Object    // the object that the op applies to, unless it targets a hold
	Value      string         // for OpProclaim: the new value; for OpComplete: the result; see also OpNack and OpRedrive
	Codec      string         // for OpClose and OpSetPolicy
	NewLeader  core.SessionID // for OpTransfer: the session of the new leader
	MapOp      *table.Op      // for OpMap
	KeyOp      *keyop.Op      // for OpKey
	Batch      *Batch         // for OpSendAll

	LimiterOp   *LimiterOp        // for OpLimiter
	Policy      *core.RetryPolicy // for OpSetPolicy
	Slots       []int64           // for OpReleaseSlots; for OpAck and OpNack, the ascending indexes in a batch
	Keep        int64             // for OpComplete: how long to keep the result, in nanoseconds; 0 means forever
	IdleTimeout int64             // for OpWait and OpMap: applies to newly created semaphores or maps, in nanoseconds; 0 for none
}

// An OpType identifies what an op does. The values appear in the log and must never be reordered.
type OpType uint8

const (
	OpWait     OpType = iota + 1 // acquire or receive something
	OpEnd                        // cancel the wait or release the hold of Target
	OpRelease                    // release N of the permits that Target holds
	OpResize                     // set the limit or capacity of On to N
	OpDescribe                   // describe On
	OpNoop                       // use up the seq
	OpLeave                      // end the session
	OpProclaim                   // change the value of the leadership Target
	OpTransfer                   // hand the leadership Target over to a candidate of NewLeader
	OpAdd                        // add N to the wait group On
	OpComplete                   // store the result of the once that Target runs; N indicates how the function finished
	OpAck                        // acknowledge the element that Target has received
	OpClose                      // close the channel On of capacity N
	OpCondWait                   // release the lock Target, and wait for a cond
	OpSignal                     // wake up to N waiters of the cond On
	OpMap                        // read or change the map On
	OpDelete                     // delete On
	OpRefuse                     // reject the call: it exceeds the limit N or, if N is 0, permission is denied

	OpLimiter      // reserve or adjust tokens of the limiter On, or change its settings
	OpReleaseSlots // release the Slots that Target holds
	OpNack         // fail the delivery that Target holds; Value is the reason
	OpSetPolicy    // set the retry policy of the channel On of capacity N
	OpRedrive      // return up to N dead letters from the channel named Value to the channel On

	OpKey // take, extend, read or free keys of a Redis client

	OpSendAll // send as many elements of Batch as possible without waiting

	lastOp = OpType(iota) // keep this at the end
)

// A Wait is a request to acquire one or more objects (rules D1 to D6).
type Wait struct {
	Arms      []core.Arm
	Commit    core.Commit
	Try       bool // do not wait
	Priority  int32
	LockDelay int64  // lock-delay, nanoseconds
	TimeLimit int64  // timeout in nanoseconds; 0 for none
	Note      string // caller-supplied description of the hold
	Trace     string // trace context of the hold's span, at most MaxTrace bytes
	Group     string // round-robin group; requires a single semaphore arm
	MinHold   int64  // minimum hold time in nanoseconds; only for locks
	FailFast  bool   // time out immediately if the expected wait exceeds TimeLimit; requires a single limiter arm

	Lineage *waitqueue.Lineage // the holds that the caller keeps while it waits; nil for none
}
