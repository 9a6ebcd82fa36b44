package history

import (
	"math"
	"time"
)

// An Outcome tells whether an operation took effect, as far as its client knows.
type Outcome string

// The values are those of Jepsen.
const (
	OK      Outcome = "ok"   // The operation took effect between Call and Return.
	Failed  Outcome = "fail" // The operation had no effect and never will.
	Unknown Outcome = "info" // The operation may take effect at any time after Call, or never.
)

// Never is the Return of an operation that did not return.
const Never = math.MaxInt64

// An ID identifies an operation within a run. It consists of the name of the process and a number.
type ID string

// An Op is an operation of a client: the request, its times, and the result. Each workload documents
// its verbs and how they use the fields below Error.
type Op struct {
	ID      ID      `json:"id"`
	Object  string  `json:"object"` // the workload and a name, such as "mutex/hot"
	Verb    string  `json:"verb"`   // such as "lock"
	Call    int64   `json:"call"`
	Return  int64   `json:"return,omitempty"`
	Outcome Outcome `json:"outcome,omitempty"` // empty in the line that is written at the call
	Error   string  `json:"error,omitempty"`

	// Parent is the operation that acquired what this one uses or ends. The parent of an unlock,
	// for example, is the lock.
	Parent ID `json:"of,omitempty"`
	// LastValid is the latest time at which the client knew that its hold, or its session, was still
	// valid, because Err returned nil. It is read from the clock before Err is called. 0 means that
	// the client never knew.
	LastValid int64 `json:"sure,omitempty"`

	// Overdue is set if an element arrived when less than half of the receiver's lease was left.
	Overdue bool `json:"overdue,omitempty"`

	Token   uint64 `json:"token,omitempty"`
	Session string `json:"session,omitempty"`
	N       int64  `json:"n,omitempty"`     // a number of permits or elements, a delta, a revision
	Key     string `json:"key,omitempty"`   // of a map
	Value   string `json:"value,omitempty"` // that the client wrote or received
	Old     string `json:"old,omitempty"`   // the value that the client expected or replaced
	Found   bool   `json:"found,omitempty"` // the boolean result, such as "loaded" or "swapped"
	Arms    []Arm  `json:"arms,omitempty"`  // the cases of a select, or the locks of LockAll
	Arm     int    `json:"arm,omitempty"`   // the case that select chose, counted from 1
	Entries []Pair `json:"entries,omitempty"`
	Slots   []int  `json:"slots,omitempty"` // the numbers of permits
}

// String names the operation in messages, for example "lock c1.7".
func (o *Op) String() string { return o.Verb + " " + string(o.ID) }

// An Arm is one case of a select.
type Arm struct {
	Object string `json:"object"`
	Verb   string `json:"verb"`
	Value  string `json:"value,omitempty"`
	N      int64  `json:"n,omitempty"`
}

// A Pair is an entry of a map, or a change of one.
type Pair struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	N     int64  `json:"n,omitempty"` // the revision
}

// Took returns how long the operation lasted, or 0 if it never returned.
func (o *Op) Took() time.Duration {
	if o.Return == Never {
		return 0
	}
	return time.Duration(o.Return - o.Call)
}

// A Fault is a fault that the test caused in the cluster or in its clients.
type Fault struct {
	Kind   string `json:"kind"`   // such as "partition: halves"
	Target string `json:"target"` // the nodes or clients that it affected, for people to read
	Begin  int64  `json:"begin"`
	End    int64  `json:"end"`             // when the test repaired it
	Error  string `json:"error,omitempty"` // why the test could not cause it; such a fault is not counted

	// ProgressFrom is when throughput must have recovered although the fault continues, or 0 if it need not.
	ProgressFrom int64 `json:"progressFrom,omitempty"`
}
