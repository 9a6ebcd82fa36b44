package protocol

import (
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/raftstore"
	"coordd.dev/table"
)

// The server converts enums by their numbers, so both sides must have the same names and numbers.
func TestEnumsMatch(t *testing.T) {
	wantSameEnum(t, coordv1.Code_name, map[string]core.Code{
		"CODE_GRANTED": core.Granted, "CODE_DONE": core.Done, "CODE_BUSY": core.Busy,
		"CODE_OVER": core.Over, "CODE_INVALID": core.Invalid, "CODE_MISMATCH": core.Mismatch,
		"CODE_LIMIT": core.Limit, "CODE_FULL": core.Full, "CODE_NOT_FOUND": core.NotFound,
		"CODE_TIMED_OUT": core.TimedOut, "CODE_RECALLED": core.Recalled,
		"CODE_REVOKED": core.Revoked, "CODE_ENDED": core.Ended,
		"CODE_CLOSED": core.Closed, "CODE_CUT_SHORT": core.CutShort, "CODE_DEADLOCK": core.Deadlock,
		"CODE_FORBIDDEN": core.Forbidden,
	})
	wantSameEnum(t, coordv1.Kind_name, map[string]core.Kind{
		"KIND_LOCK": core.Lock, "KIND_SEMAPHORE": core.Semaphore, "KIND_ELECTION": core.Election,
		"KIND_WAIT_GROUP": core.WaitGroup, "KIND_ONCE": core.Once, "KIND_COND": core.Cond,
		"KIND_MAP": core.Map, "KIND_CHAN": core.Channel, "KIND_LIMITER": core.Limiter,
	})
	wantSameEnum(t, coordv1.LimiterVerb_name, map[string]machine.LimiterVerb{
		"LIMITER_VERB_RESERVE": machine.LimiterReserve, "LIMITER_VERB_CANCEL": machine.LimiterCancel,
		"LIMITER_VERB_ADJUST": machine.LimiterAdjust, "LIMITER_VERB_SET": machine.LimiterSet,
	})
	wantSameEnum(t, coordv1.NackResult_name, map[string]uint8{"NACK_RESULT_RETRY": machine.NackRetry, "NACK_RESULT_DEAD": machine.NackDead})
	wantSameEnum(t, coordv1.EndReason_name, map[string]machine.Ending{
		"END_REASON_RELEASED": machine.EndReleased, "END_REASON_EXPIRED": machine.EndExpired,
		"END_REASON_REPLACED": machine.EndReplaced, "END_REASON_REVOKED": machine.EndRevoked,
		"END_REASON_LEFT": machine.EndLeft, "END_REASON_TRANSFERRED": machine.EndTransferred,
		"END_REASON_DELAY_OVER": machine.EndDelayOver, "END_REASON_ACKNOWLEDGED": machine.EndAcked,
		"END_REASON_COMPLETED": machine.EndCompleted,
	})
	wantSameEnum(t, coordv1.ChangeType_name, map[string]machine.ChangeType{
		"CHANGE_TYPE_GRANTED": machine.ChangeGranted, "CHANGE_TYPE_ENDED": machine.ChangeEnded,
		"CHANGE_TYPE_DELAYED": machine.ChangeDelayed, "CHANGE_TYPE_PROCLAIMED": machine.ChangeProclaimed,
		"CHANGE_TYPE_RESIZED": machine.ChangeResized, "CHANGE_TYPE_STORED": machine.ChangeStored,
		"CHANGE_TYPE_DELETED": machine.ChangeDeleted, "CHANGE_TYPE_CLOSED": machine.ChangeClosed,
		"CHANGE_TYPE_CUT": machine.ChangeCutShort, "CHANGE_TYPE_REMOVED": machine.ChangeRemoved,
	})
	wantSameEnum(t, coordv1.JobState_name, map[string]channel.JobState{
		"JOB_STATE_RUNNING": channel.Running, "JOB_STATE_READY": channel.Ready,
		"JOB_STATE_DELAYED": channel.Delayed, "JOB_STATE_SET_ASIDE": channel.SetAside,
	})
	wantSameEnum(t, coordv1.Side_name, map[string]core.Side{"SIDE_SEND": core.SideSend, "SIDE_RECEIVE": core.SideRecv})
	wantSameEnum(t, coordv1.MapVerb_name, map[string]table.Verb{
		"MAP_VERB_LOAD": table.Load, "MAP_VERB_STORE": table.Store, "MAP_VERB_LOAD_OR_STORE": table.LoadOrStore,
		"MAP_VERB_LOAD_AND_DELETE": table.LoadAndDelete, "MAP_VERB_DELETE": table.Delete, "MAP_VERB_SWAP": table.Swap,
		"MAP_VERB_COMPARE_AND_SWAP": table.CompareAndSwap, "MAP_VERB_COMPARE_AND_DELETE": table.CompareAndDelete,
		"MAP_VERB_CLEAR": table.Clear, "MAP_VERB_RANGE": table.Range,
	})
	wantSameEnum(t, coordv1.ObjectState_name, map[string]core.State{
		"OBJECT_STATE_CHANNEL_CLOSED": core.ChannelClosed, "OBJECT_STATE_ONCE_DONE": core.OnceDone,
		"OBJECT_STATE_ONCE_PANICKED": core.OncePanicked, "OBJECT_STATE_GROUP_CUT": core.WaitGroupCutShort,
	})
	wantSameEnum(t, coordv1.Commit_name, map[string]core.Commit{
		"COMMIT_ANY": core.CommitAny, "COMMIT_FIRST": core.CommitFirst, "COMMIT_ALL": core.CommitAll,
	})
	wantSameEnum(t, coordv1.Renewal_name, map[string]machine.Renewal{
		"RENEWAL_RENEWED": machine.Renewed, "RENEWAL_OVER": machine.RenewalOver,
		"RENEWAL_REVOKED": machine.RenewalRevoked,
	})
	for kind := coordv1.Kind_KIND_LOCK; kind <= coordv1.Kind_KIND_LIMITER; kind++ {
		if coordv1.Kind(ParseKind(kind)) != kind {
			t.Errorf("ParseKind(%v) returned %v", kind, ParseKind(kind))
		}
	}
	if ParseKind(-1) != UnknownKind || ParseKind(coordv1.Kind_KIND_LIMITER+1) != UnknownKind || ParseKind(1<<8+1) != UnknownKind {
		t.Error("ParseKind accepts unknown kinds")
	}
	for _, c := range []coordv1.Commit{coordv1.Commit_COMMIT_ANY, coordv1.Commit_COMMIT_FIRST, coordv1.Commit_COMMIT_ALL} {
		if coordv1.Commit(parseCommit(c)) != c {
			t.Errorf("parseCommit(%v) returned %v", c, parseCommit(c))
		}
	}
}

func wantSameEnum[E ~uint8](t *testing.T, message map[int32]string, internal map[string]E) {
	t.Helper()
	got := make(map[string]E)
	for number, name := range message {
		if number != 0 {
			got[name] = E(number)
		}
	}
	if diff := cmp.Diff(got, internal); diff != "" {
		t.Error(diff)
	}
}

func TestParseFrame(t *testing.T) {
	got, err := new(FrameParser).Parse(7, 8, &coordv1.Ops{
		Acknowledged: []*coordv1.SeqRange{{First: 1, Last: 2}, {First: 4, Last: 4}},
		Ops: []*coordv1.Op{
			{Seq: 5, Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{
				Arms: []*coordv1.Arm{
					{Kind: coordv1.Kind_KIND_LOCK, Name: "a", Shared: true},
					{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "b", Count: 2, Limit: 3},
				},
				Commit: coordv1.Commit_COMMIT_ALL, Try: true, Priority: -4, Note: "why",
				LockDelay: durationpb.New(9), WaitLimit: durationpb.New(10),
			}}},
			{Seq: 6, Op: &coordv1.Op_End{End: &coordv1.End{Target: 5}}},
			{Seq: 7, Op: &coordv1.Op_Release{Release: &coordv1.Release{Target: 5, Count: 1}}},
			{Seq: 8, Op: &coordv1.Op_Resize{Resize: &coordv1.Resize{Name: "b", Limit: 9}}},
			{Seq: 9, Op: &coordv1.Op_Describe{Describe: &coordv1.Describe{Kind: coordv1.Kind_KIND_LOCK, Name: "a"}}},
			{Seq: 10, Op: &coordv1.Op_Noop{}},
			{Seq: 11, Op: &coordv1.Op_Leave{}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	a, b := core.Object{Kind: core.Lock, Name: "a"}, core.Object{Kind: core.Semaphore, Name: "b"}
	want := &machine.Frame{
		Session: 7, Epoch: 8,
		Acked: []machine.Range{{First: 1, Last: 2}, {First: 4, Last: 4}},
		Ops: []machine.Op{
			{Seq: 5, Type: machine.OpWait, Wait: machine.Wait{
				Arms:   []core.Arm{{On: a, Shared: true, N: 1}, {On: b, N: 2, Limit: 3}},
				Commit: core.CommitAll, Try: true, Priority: -4, LockDelay: 9, TimeLimit: 10, Note: "why",
			}},
			{Seq: 6, Type: machine.OpEnd, Target: 5},
			{Seq: 7, Type: machine.OpRelease, Target: 5, N: 1},
			{Seq: 8, Type: machine.OpResize, On: b, N: 9},
			{Seq: 9, Type: machine.OpDescribe, On: a},
			{Seq: 10, Type: machine.OpNoop},
			{Seq: 11, Type: machine.OpLeave},
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// Frames that only release something are urgent.
func TestFrameUrgency(t *testing.T) {
	op := func(typ machine.OpType) machine.Op { return machine.Op{Type: typ} }
	tokens := func(verb machine.LimiterVerb, n int64) machine.Op {
		return machine.Op{Type: machine.OpLimiter, LimiterOp: &machine.LimiterOp{Verb: verb, Tokens: n}}
	}
	tests := map[string]struct {
		ops  []machine.Op
		want bool
	}{
		"acknowledgement": {nil, true},
		"end and release": {[]machine.Op{op(machine.OpEnd), op(machine.OpRelease)}, true},
		"leave":           {[]machine.Op{op(machine.OpLeave)}, true},
		"wait":            {[]machine.Op{op(machine.OpWait)}, false},
		"end, then wait":  {[]machine.Op{op(machine.OpEnd), op(machine.OpWait)}, false},
		"read":            {[]machine.Op{op(machine.OpDescribe)}, false},
		"resize":          {[]machine.Op{op(machine.OpResize)}, false},
		"slots and nack":  {[]machine.Op{op(machine.OpReleaseSlots), op(machine.OpNack)}, true},
		"end of a run":    {[]machine.Op{op(machine.OpComplete)}, true},
		"transfer":        {[]machine.Op{op(machine.OpTransfer)}, true},
		"return tokens":   {[]machine.Op{tokens(machine.LimiterCancel, 0), tokens(machine.LimiterAdjust, -1)}, true},
		"take tokens":     {[]machine.Op{tokens(machine.LimiterAdjust, 1)}, false},
		"noop":            {[]machine.Op{op(machine.OpNoop)}, true},
	}
	for name, test := range tests {
		got := FrameUrgency(&machine.Frame{Ops: test.ops})
		if (got == raftstore.Urgent) != test.want {
			t.Errorf("%s: the urgency is %v, urgent is %t", name, got, test.want)
		}
	}
}

// jobOps has the ops of version 6, many of them with wrong arguments.
const jobOps = `ops{
	ops{wait{arms{kind:KIND_SEMAPHORE name:"s" count:3 limit:3} group:"g"}}
	ops{release_slots{target:1 slots:[1,-1]}} ops{release_slots{target:1}} ops{release_slots{target:1 slots:1}}
	ops{wait{arms{kind:KIND_LOCK name:"x" bucket{rate:1} delay{seconds:1}} min_hold{seconds:1}}}
	ops{wait{arms{kind:KIND_LIMITER name:"l" count:1 bucket{rate:nan burst:1}} fail_fast:true}}
	ops{limiter_op{name:"l" verb:LIMITER_VERB_SET bucket{} new_rate:inf new_burst:9223372036854775807}}
	ops{limiter_op{name:"m" verb:LIMITER_VERB_RESERVE tokens:1 bucket{rate:1e-300 burst:1}}}
	ops{limiter_op{verb:300 reservation:"far too long"}} ops{limiter_op{}}
	ops{set_retry_policy{name:"c" capacity:1 policy{max_attempts:1 dead_letter:"d"}}} ops{set_retry_policy{}}
	ops{wait{arms{kind:KIND_CHAN name:"c" limit:1 side:SIDE_SEND delay{seconds:1}}}}
	ops{nack{target:1 reason:"why"}} ops{redrive{name:"c" dead_letter:"d" count:1}}
	ops{complete{keep{seconds:-1}}} ops{end{target:1 unused:true}} ops{require_version{version:7}}
}`

// FuzzFrame checks that no request causes a panic, and that the proposed command can be decoded again.
// Otherwise every node would stop at its entry.
func FuzzFrame(f *testing.F) {
	jobs := new(coordv1.AttachRequest)
	if err := prototext.Unmarshal([]byte(jobOps), jobs); err != nil {
		f.Fatal(err)
	}
	seeds := []*coordv1.AttachRequest{
		{}, jobs,
		{Frame: &coordv1.AttachRequest_Attach{Attach: &coordv1.Attach{
			Secret: make([]byte, 16), Instance: 1, Epoch: 1, Ttl: durationpb.New(1e10), Who: &coordv1.Who{Name: "n"},
			Wanted: []*coordv1.SeqRange{{First: 1, Last: math.MaxUint64}},
		}}},
		{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{
			Acknowledged: []*coordv1.SeqRange{{First: 3, Last: 4}},
			Ops: []*coordv1.Op{
				{Seq: math.MaxUint64, Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{
					Arms:   []*coordv1.Arm{{Kind: 300, Name: strings.Repeat("x", 300), Count: math.MinInt64, Limit: math.MaxInt64}, nil},
					Commit: -1, Priority: math.MinInt32, Note: strings.Repeat("n", 5000),
					LockDelay: &durationpb.Duration{Seconds: math.MaxInt64, Nanos: -1},
				}}},
				{}, nil, {Op: (*coordv1.Op_Wait)(nil)}, {Op: &coordv1.Op_End{}}, {Op: &coordv1.Op_Leave{}},
			},
		}}},
	}
	for _, seed := range seeds {
		data, err := proto.Marshal(seed)
		if err != nil {
			continue // a nil op has no encoding, but the fuzzer finds similar ones
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		request := new(coordv1.AttachRequest)
		if proto.Unmarshal(data, request) != nil {
			return
		}
		if attach, err := ParseAttach(request.GetAttach()); err == nil {
			wantDecodable(t, attach)
		} else if rpcerror.ReasonOf(err) != coordv1.Reason_REASON_INVALID {
			t.Errorf("ParseAttach returned %v, want INVALID", err)
		}
		frame, err := new(FrameParser).Parse(7, 1, request.GetOps())
		if err != nil {
			if rpcerror.ReasonOf(err) != coordv1.Reason_REASON_INVALID {
				t.Errorf("ParseFrame returned %v, want INVALID", err)
			}
			return
		}
		wantDecodable(t, frame)
		wantAnswered(t, frame)
	})
}

// wantDecodable checks that a command can be decoded, and that CommandSize is a fair estimate.
func wantDecodable(t *testing.T, c machine.Command) {
	data := machine.AppendCommand(nil, c)
	got, err := machine.DecodeCommand(data)
	if err != nil {
		t.Fatalf("decode %+v: %v", c, err)
	}
	if again := machine.AppendCommand(nil, got); string(again) != string(data) {
		t.Errorf("%+v decodes to %+v", c, got)
	}
	if hint := CommandSize(c); len(data) > 4*hint+1<<10 {
		t.Errorf("CommandSize is %d, but the command has %d bytes", hint, len(data))
	}
}

// wantAnswered applies the ops with valid seqs. The machine must accept the frame, and must not grant
// anything with an argument above its limit.
func wantAnswered(t *testing.T, f *machine.Frame) {
	m := machine.New()
	m.Apply(1, 0, []machine.Command{&machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: machine.Version}})
	m.Apply(2, 0, []machine.Command{&machine.Attach{Instance: 1, Epoch: 1, TTL: machine.MaxTTL}})
	f.Session = 1
	f.Acked = nil
	for i := range f.Ops {
		f.Ops[i].Seq = core.Seq(i) + 1
	}
	_, events := m.Apply(3, 0, []machine.Command{f})
	if err := m.Check(); err != nil {
		t.Error(err)
	}
	for _, e := range events {
		if e.Type == machine.EventCut && e.Refusal != machine.RefusedOver {
			t.Errorf("the machine refused the frame with %v", e.Refusal)
		}
		if e.Type != machine.EventOutcome || e.Code != core.Granted {
			continue
		}
		for _, arm := range f.Ops[e.Seq-1].Wait.Arms {
			if len(arm.On.Name) > core.MaxName {
				t.Errorf("the machine granted a name of %d bytes", len(arm.On.Name))
			}
		}
	}
}
