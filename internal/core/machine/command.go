package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/table"
)

// A Command is one of the types below, or a command of a restore. An entry of the log contains any
// number of commands.
type Command interface{ command() }

// Bootstrap gives a cluster its id. Later ones raise the floor of its tokens (rule C1).
type Bootstrap struct {
	Cluster string // ignored if the cluster has an id
	Floor   core.Token
}

// Renew renews the leases of sessions. The proposer has checked their secrets.
type Renew struct{ Sessions []core.SessionID }

// A Secret proves that a client owns a session.
type Secret = session.Secret

// A Range contains the seqs from First to Last, both included.
type Range struct{ First, Last core.Seq }

// Attach opens a session, moves a session to a new stream, or opens a session in place of another
// one (rule B1).
type Attach struct {
	Session        core.SessionID // the session to move; 0 opens a new one
	Secret         Secret
	Instance       uint64         // the client instance
	Epoch          uint64         // of the stream
	Wanted         []Range        // seqs of Session or Replaces that the client wants; ascending and disjoint
	TTL            int64          // nanoseconds
	Metadata       string         // what the client says about itself, at most core.MaxMetadata bytes
	Replaces       core.SessionID // the session that ends when the new one opens; 0 for none
	ReplacesSecret Secret
	Client         quota.Client // to whom a new session counts; empty before VersionOfQuotas
}

// A Frame contains calls that the stream of a session has sent, in the order of their seqs.
type Frame struct {
	Session core.SessionID
	Epoch   uint64  // of the stream
	Acked   []Range // seqs whose results the client has received
	Ops     []Op
}

// Revoke takes a session away from its client (rule A6).
type Revoke struct {
	Session core.SessionID
	Now     bool // end the session at once, instead of asking the client for its holds
}

// RevokeHold takes one hold away from its client (rule A9).
type RevokeHold struct {
	Hold core.ID
	On   core.Object // one of the objects of the hold; the proposer has checked the right to it
	Now  bool        // end the hold at once, instead of asking the client for it
}

// EndPlaces ends the places of Redis clients that have stopped polling (rule R9). It ignores sessions
// that are not places, or not any more.
type EndPlaces struct{ Sessions []core.SessionID }

// Sessions lists all live sessions, except key sessions. Only the releases up to 0.2.0 propose it, because it
// reads all holds and waits; View.Sessions does that without holding up the log.
type Sessions struct{}

// Open opens a session without a stream (rule B6).
type Open struct {
	Secret   Secret
	TTL      int64        // nanoseconds
	Metadata string       // what the client says about itself, at most core.MaxMetadata bytes
	Client   quota.Client // to whom the session counts; empty before VersionOfQuotas
}

// A Call is one call of a session without a stream. A second Call with the same request id is a
// retry.
type Call struct {
	Session core.SessionID
	Secret  Secret
	Request string // request id, at most session.MaxRequestID bytes; for OpEnd, that of the call to end
	Target  string // request id of the call that Op is about, except for OpEnd
	Op      Op     // the machine sets Seq and Target
}

// Describe describes an object.
type Describe struct{ On core.Object }

// List lists objects whose names begin with Prefix.
type List struct {
	Kind   core.Kind // 0 lists all kinds
	Prefix string
	After  core.Object // the last object of the list before
	Max    int64       // maximum number of objects
}

// Read reads a map without a session. Op is a Load or a Range.
type Read struct {
	On core.Object
	Op table.Op
}

// Upgrade allows the cluster to use a version of the machine. It is proposed when every member
// knows the version. A node with an older build cannot decode it, and stops.
type Upgrade struct{ Version uint64 }

// Checkpoint makes every node note its state hash after the entry, so that the hashes can be
// compared.
type Checkpoint struct{}

// A HashReport contains the state hashes that the nodes have noted at a Checkpoint (rule H3).
type HashReport struct {
	Index  uint64 // of the entry with the Checkpoint
	Hashes []NodeHash
}

// A NodeHash is the state hash of a node.
type NodeHash struct {
	Node string
	Hash uint64
}

// MaxHashes limits the hashes of a HashReport. No cluster has as many nodes.
const MaxHashes = 64

// A WallTime contains the leader's wall clock, for people who read the history of an object. The
// machine only dates elements with it. It decides by its own clock, which stops while there is no leader.
type WallTime struct{ Now int64 } // unix milliseconds

func (*Bootstrap) command() {}

func (*Renew) command() {}

func (*Attach) command() {}

func (*Frame) command() {}

func (*Revoke) command() {}

func (*RevokeHold) command() {}

func (*EndPlaces) command() {}

func (*Sessions) command() {}

func (*Open) command() {}

func (*Call) command() {}

func (*Describe) command() {}

func (*List) command() {}

func (*Read) command() {}

func (*Upgrade) command() {}

func (*Checkpoint) command() {}

func (*HashReport) command() {}

func (*WallTime) command() {}

// Majority returns the hash that more than half of the nodes have. ok is false if there is none.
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

// An Op is one call of a session.
type Op struct {
	Seq       core.Seq
	Type      OpType
	Wait      Wait           // for OpWait and OpCondWait
	Target    core.Seq       // the call whose wait or hold the op is about
	N         int64          // see the constants of OpType
	On        core.Object    // the object that the op is about, unless it is about a hold
	Value     string         // for OpProclaim: the new value; for OpComplete: the result; see also OpNack and OpRedrive
	Codec     string         // for OpClose and OpSetPolicy
	NewLeader core.SessionID // for OpTransfer: the session of the new leader
	MapOp     *table.Op      // for OpMap
	KeyOp     *keyop.Op      // for OpKey

	LimiterOp   *LimiterOp        // for OpLimiter
	Policy      *core.RetryPolicy // for OpSetPolicy
	Slots       []int64           // for OpReleaseSlots
	Keep        int64             // for OpComplete: how long the result stays, in nanoseconds; 0 for ever
	IdleTimeout int64             // for OpWait and OpMap: of the semaphores or the map that the op creates, in nanoseconds; 0 for none
	Unused      bool              // for OpEnd: the program has not seen a grant of Target
	Permanent   bool              // for OpNack: give up the element
}

// An OpType is the type of an op. The log contains the values: never reorder them.
type OpType uint8

const (
	OpWait     OpType = iota + 1 // acquire or receive something
	OpEnd                        // cancel the wait or release the hold of Target
	OpRelease                    // release N permits of the hold of Target
	OpResize                     // set the limit or capacity of On to N
	OpDescribe                   // describe On
	OpNoop                       // use up the seq
	OpLeave                      // end the session
	OpProclaim                   // change the value of the leadership Target
	OpTransfer                   // hand the leadership Target over to a candidate of NewLeader
	OpAdd                        // add N to the wait group On
	OpComplete                   // store the result of the once that Target runs; N says how its function ended
	OpAck                        // acknowledge the element that Target has received
	OpClose                      // close the channel On of capacity N
	OpCondWait                   // release the lock Target, and wait for a cond
	OpSignal                     // wake up to N waiters of the cond On
	OpMap                        // read or change the map On
	OpDelete                     // delete On
	OpRefuse                     // refuse the call: it exceeds the limit N or, if N is 0, the client has no right to it

	OpLimiter      // reserve or adjust tokens of the limiter On, or change its settings
	OpReleaseSlots // release the permits of the hold of Target that have the numbers Slots
	OpNack         // end the attempt at the element that Target has received; Value is the reason
	OpSetPolicy    // set the retry policy of the channel On of capacity N
	OpRedrive      // return up to N dead letters from the channel named Value to the channel On

	OpKey // take, extend, read or free keys of a Redis client
)

// A Wait acquires one or several things (rule D).
type Wait struct {
	Arms      []core.Arm
	Commit    core.Commit
	Try       bool // do not wait
	Priority  int32
	LockDelay int64  // lock-delay, nanoseconds
	TimeLimit int64  // time limit of the wait, nanoseconds; 0 for none
	Note      string // what the holder says about its hold
	Trace     string // trace context of the hold's span, at most MaxTrace bytes
	Group     string // takes turns with other groups; only for a single arm of a semaphore
	MinHold   int64  // how long the hold lasts at least, nanoseconds; only for locks
	FailFast  bool   // time out at once if the expected wait exceeds TimeLimit; only for a single arm of a limiter

	Lineage *waitqueue.Lineage // the holds that the caller keeps while it waits; nil for none
}
