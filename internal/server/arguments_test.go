package server_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

// unaryMethods returns the methods of the services for sessions and objects, except Attach.
func unaryMethods() (methods []protoreflect.MethodDescriptor) {
	for _, file := range []protoreflect.FileDescriptor{
		coordv1.File_coord_v1_session_proto, coordv1.File_coord_v1_lock_proto, coordv1.File_coord_v1_semaphore_proto,
		coordv1.File_coord_v1_election_proto, coordv1.File_coord_v1_channel_proto, coordv1.File_coord_v1_waitgroup_proto,
		coordv1.File_coord_v1_once_proto, coordv1.File_coord_v1_cond_proto, coordv1.File_coord_v1_map_proto,
		coordv1.File_coord_v1_select_proto, coordv1.File_coord_v1_object_proto, coordv1.File_coord_v1_limiter_proto,
	} {
		all := file.Services().Get(0).Methods()
		for i := range all.Len() {
			if m := all.Get(i); !m.IsStreamingClient() {
				methods = append(methods, m)
			}
		}
	}
	return methods
}

// invoke calls a method and drops the answer.
func (n *node) invoke(m protoreflect.MethodDescriptor, request proto.Message) error {
	name := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
	return n.conn.Invoke(n.t.Context(), name, request, dynamicpb.NewMessage(m.Output()))
}

// refusalText is the form of a refusal: "call: why; what to do".
var refusalText = regexp.MustCompile(`^[a-z0-9 ]+: .+; .+[a-zA-Z0-9)]+$`)

// wantInvalid checks that a call was refused as invalid, with a helpful message.
func wantInvalid(t *testing.T, call string, err error) {
	t.Helper()
	wantReason(t, err, coordv1.Reason_REASON_INVALID)
	message := status.Convert(err).Message()
	if !refusalText.MatchString(message) || len(message) > 400 {
		t.Errorf("%s: the message is %q, want the form \"call: why; what to do\"", call, message)
	}
	t.Logf("%s: %s", call, message)
}

// An empty request is refused with a message that says what is missing.
func TestEmptyRequests(t *testing.T) {
	valid := map[protoreflect.Name]bool{ // all their fields have defaults
		"OpenSession": true, "ListSessions": true, "Renew": true,
	}
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		methods := unaryMethods()
		for _, m := range methods {
			err := n.invoke(m, dynamicpb.NewMessage(m.Input()))
			if m.Name() == "CheckKeys" {
				continue // only nodes may call it
			}
			if !valid[m.Name()] {
				wantInvalid(t, string(m.Name()), err)
			} else if err != nil {
				t.Errorf("%s: %v", m.Name(), err)
			}
		}
		if len(methods) < 34 {
			t.Errorf("the test has found only %d methods", len(methods))
		}
	})
}

// Each method with a lease refuses an invalid one before it does anything else.
func TestInvalidLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for _, m := range unaryMethods() {
			field := m.Input().Fields().ByName("lease")
			if field == nil {
				continue
			}
			for name, lease := range map[string]*coordv1.Lease{
				"no session":  {Secret: make([]byte, 16)},
				"no secret":   {SessionId: 1},
				"long secret": {SessionId: 1, Secret: make([]byte, 17)},
			} {
				data, err := proto.Marshal(lease)
				if err != nil {
					t.Fatal(err)
				}
				message := dynamicpb.NewMessage(field.Message())
				if err := proto.Unmarshal(data, message); err != nil {
					t.Fatal(err)
				}
				request := dynamicpb.NewMessage(m.Input())
				request.Set(field, protoreflect.ValueOfMessage(message))
				wantInvalid(t, string(m.Name())+" with "+name, n.invoke(m, request))
			}
		}
	})
}

// wantAllInvalid checks that each call is refused as invalid, and that none has an effect.
func wantAllInvalid(t *testing.T, calls map[string]func(p *unaryClient) error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		for name, call := range calls {
			wantInvalid(t, name, call(n.newUnaryClient()))
		}
		n.wantCounts(0, 0)
	})
}

func TestInvalidArguments(t *testing.T) {
	long := strings.Repeat("x", 5000)
	wantAllInvalid(t, map[string]func(p *unaryClient) error{
		"open: short ttl": func(p *unaryClient) error {
			_, err := p.sessions.OpenSession(p.t.Context(), &coordv1.OpenSessionRequest{Ttl: durationpb.New(1)})
			return err
		},
		"open: malformed ttl": func(p *unaryClient) error {
			_, err := p.sessions.OpenSession(p.t.Context(), &coordv1.OpenSessionRequest{Ttl: &durationpb.Duration{Seconds: 1, Nanos: -1}})
			return err
		},
		"open: long who": func(p *unaryClient) error {
			_, err := p.sessions.OpenSession(p.t.Context(), &coordv1.OpenSessionRequest{Who: &coordv1.Who{Name: long}})
			return err
		},
		"cancel: long id": func(p *unaryClient) error {
			_, err := p.sessions.CancelCall(p.t.Context(), &coordv1.CancelCallRequest{Lease: p.lease, RequestId: long})
			return err
		},
		"lock: long id":              lockWith(func(r *coordv1.LockRequest) { r.RequestId = long }),
		"lock: empty name":           lockWith(func(r *coordv1.LockRequest) { r.Names = []string{""} }),
		"lock: long name":            lockWith(func(r *coordv1.LockRequest) { r.Names = []string{long} }),
		"lock: control character":    lockWith(func(r *coordv1.LockRequest) { r.Names = []string{"a\nb"} }),
		"lock: one name twice":       lockWith(func(r *coordv1.LockRequest) { r.Names = []string{"b", "a", "b"} }),
		"lock: too many names":       lockWith(func(r *coordv1.LockRequest) { r.Names = make([]string, 1025) }),
		"lock: negative wait limit":  lockWith(func(r *coordv1.LockRequest) { r.WaitLimit = durationpb.New(-1) }),
		"lock: huge wait limit":      lockWith(func(r *coordv1.LockRequest) { r.WaitLimit = &durationpb.Duration{Seconds: 1 << 35} }),
		"lock: malformed wait limit": lockWith(func(r *coordv1.LockRequest) { r.WaitLimit = &durationpb.Duration{Nanos: -1 << 31} }),
		"lock: huge lock-delay":      lockWith(func(r *coordv1.LockRequest) { r.LockDelay = &durationpb.Duration{Seconds: 1 << 35} }),
		"lock: long note":            lockWith(func(r *coordv1.LockRequest) { r.Note = long }),
		"acquire: negative count":    acquireWith(func(r *coordv1.AcquireRequest) { r.Count = -1 }),
		"acquire: negative limit":    acquireWith(func(r *coordv1.AcquireRequest) { r.Limit = -1 }),
		"acquire: huge limit":        acquireWith(func(r *coordv1.AcquireRequest) { r.Limit = 1 << 62 }),
		"acquire: count above limit": acquireWith(func(r *coordv1.AcquireRequest) { r.Count, r.Limit = 1<<62, 5 }),
		"release: negative count":    func(p *unaryClient) error { return p.release("r", "h", -1) },
		"release: no id":             func(p *unaryClient) error { return p.release("", "h", 1) },
		"release: no hold":           func(p *unaryClient) error { return p.release("r", "", 1) },
		"resize: no limit": func(p *unaryClient) error {
			_, err := p.semaphores.Resize(p.t.Context(), &coordv1.ResizeRequest{Lease: p.lease, RequestId: "1", Name: "s"})
			return err
		},
		"campaign: long value": func(p *unaryClient) error {
			_, err := p.campaign(&coordv1.CampaignRequest{RequestId: "1", Value: long})
			return err
		},
		"proclaim: no leadership": func(p *unaryClient) error {
			_, err := p.elections.Proclaim(p.t.Context(), &coordv1.ProclaimRequest{Lease: p.lease, RequestId: "1"})
			return err
		},
		"proclaim: leadership of a lock": func(p *unaryClient) error {
			p.mustLock("held", "held")
			_, err := p.elections.Proclaim(p.t.Context(), &coordv1.ProclaimRequest{Lease: p.lease, Leadership: "held", RequestId: "1"})
			p.mustUnlock("held")
			return err
		},
		"transfer: no successor": func(p *unaryClient) error {
			_, err := p.elections.TransferLeadership(p.t.Context(),
				&coordv1.TransferLeadershipRequest{Lease: p.lease, Leadership: "l", RequestId: "1"})
			return err
		},
	})
}

func lockWith(change func(*coordv1.LockRequest)) func(*unaryClient) error {
	return func(p *unaryClient) error {
		req := &coordv1.LockRequest{Lease: p.lease, RequestId: "1", Names: []string{"x"}}
		change(req)
		_, err := p.locks.Lock(p.t.Context(), req)
		return err
	}
}

func acquireWith(change func(*coordv1.AcquireRequest)) func(*unaryClient) error {
	return func(p *unaryClient) error {
		req := &coordv1.AcquireRequest{Lease: p.lease, RequestId: "1", Name: "s"}
		change(req)
		_, err := p.semaphores.Acquire(p.t.Context(), req)
		return err
	}
}

// Arguments of calls on channels, wait groups, onces, conds and maps are checked before the machine
// remembers the request id.
func TestInvalidArgumentsOfOtherObjects(t *testing.T) {
	long := strings.Repeat("x", 64<<10+1)
	name := strings.Repeat("x", 257)
	wantAllInvalid(t, map[string]func(p *unaryClient) error{
		"send: long element":               sendWith(func(r *coordv1.SendRequest) { r.Element = []byte(long) }),
		"send: long name":                  sendWith(func(r *coordv1.SendRequest) { r.Name = name }),
		"send: negative capacity":          sendWith(func(r *coordv1.SendRequest) { r.Capacity = proto.Int64(-1) }),
		"send: large capacity":             sendWith(func(r *coordv1.SendRequest) { r.Capacity = proto.Int64(1 << 40) }),
		"send: long codec":                 sendWith(func(r *coordv1.SendRequest) { r.Codec = name }),
		"send: control character in codec": sendWith(func(r *coordv1.SendRequest) { r.Codec = "a\nb" }),
		"receive: acknowledge with capacity 0": func(p *unaryClient) error {
			_, err := p.channels.Receive(p.t.Context(), &coordv1.ReceiveRequest{
				Lease: p.lease, RequestId: "1", Name: "c", Acknowledge: true, Capacity: proto.Int64(0),
			})
			return err
		},
		"acknowledge: no delivery": func(p *unaryClient) error { return p.acknowledge("1", "") },
		"add: control character": func(p *unaryClient) error {
			_, err := p.waitGroups.Add(p.t.Context(), &coordv1.AddRequest{Lease: p.lease, RequestId: "1", Name: "\n"})
			return err
		},
		"complete: long result": func(p *unaryClient) error {
			return p.complete(&coordv1.CompleteRequest{Run: "1", RequestId: "2", Result: []byte(long)})
		},
		"complete: unknown end": func(p *unaryClient) error {
			return p.complete(&coordv1.CompleteRequest{Run: "1", RequestId: "2", End: 9})
		},
		"await: no lock": func(p *unaryClient) error {
			_, err := p.conds.AwaitSignal(p.t.Context(), &coordv1.AwaitSignalRequest{Lease: p.lease, RequestId: "1", Name: "c", Hold: "2"})
			return err
		},
		"update: no verb":        updateWith(func(op *coordv1.MapOp) { op.Verb = 0 }),
		"update: unknown verb":   updateWith(func(op *coordv1.MapOp) { op.Verb = 99 }),
		"update: load":           updateWith(func(op *coordv1.MapOp) { op.Verb = coordv1.MapVerb_MAP_VERB_LOAD }),
		"update: long key":       updateWith(func(op *coordv1.MapOp) { op.Key = make([]byte, 1025) }),
		"update: long value":     updateWith(func(op *coordv1.MapOp) { op.Value = []byte(long) }),
		"update: long old value": updateWith(func(op *coordv1.MapOp) { op.Old = []byte(long) }),
		"delete: no kind":        func(p *unaryClient) error { return p.delete("1", 0, "x") },
		"delete: unknown kind":   func(p *unaryClient) error { return p.delete("1", 99, "x") },
		"delete: a lock":         func(p *unaryClient) error { return p.delete("1", coordv1.Kind_KIND_LOCK, "x") },
	})
}

// Select and LockAll refuse the same arms.
func TestInvalidArms(t *testing.T) {
	calls := map[string]func(p *unaryClient) error{
		"lock all: a channel":    lockAllOf(sendArm("c", "", 1)),
		"lock all: a lock twice": lockAllOf(lockArm("x"), lockArm("x")),
	}
	for name, arms := range map[string][]*coordv1.Arm{
		"none":                       nil,
		"too many":                   make([]*coordv1.Arm, 1025),
		"a nil arm":                  {nil},
		"no kind":                    {{Name: "x"}},
		"a cond":                     {{Kind: coordv1.Kind_KIND_COND, Name: "x"}},
		"a map":                      {{Kind: coordv1.Kind_KIND_MAP, Name: "x"}},
		"an unknown kind":            {{Kind: 99, Name: "x"}},
		"a shared semaphore":         {{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "x", Limit: 1, Shared: true}},
		"a lock with a count":        {{Kind: coordv1.Kind_KIND_LOCK, Name: "x", Count: 2}},
		"a lock with a side":         {{Kind: coordv1.Kind_KIND_LOCK, Name: "x", Side: coordv1.Side_SIDE_SEND}},
		"a wait group with a value":  {{Kind: coordv1.Kind_KIND_WAIT_GROUP, Name: "x", Value: "v"}},
		"a once that sends":          {{Kind: coordv1.Kind_KIND_ONCE, Name: "x", Side: coordv1.Side_SIDE_SEND}},
		"a channel without side":     {{Kind: coordv1.Kind_KIND_CHAN, Name: "x"}},
		"a send with acknowledge":    {{Kind: coordv1.Kind_KIND_CHAN, Name: "x", Side: coordv1.Side_SIDE_SEND, Acknowledge: true}},
		"a receive with an element":  {{Kind: coordv1.Kind_KIND_CHAN, Name: "x", Side: coordv1.Side_SIDE_RECEIVE, Element: []byte("x")}},
		"a capacity below the least": {{Kind: coordv1.Kind_KIND_CHAN, Name: "x", Side: coordv1.Side_SIDE_SEND, Limit: -2}},
		"an unknown side":            {{Kind: coordv1.Kind_KIND_CHAN, Name: "x", Side: 99}},
		"a candidate's long value":   {{Kind: coordv1.Kind_KIND_ELECTION, Name: "x", Value: strings.Repeat("x", 4097)}},
	} {
		calls["select: "+name] = func(p *unaryClient) error {
			_, err := p.selectArm(&coordv1.SelectRequest{RequestId: "1", Arms: arms})
			return err
		}
		calls["lock all: "+name] = lockAllOf(arms...)
	}
	wantAllInvalid(t, calls)
}

func lockAllOf(arms ...*coordv1.Arm) func(*unaryClient) error {
	return func(p *unaryClient) error {
		_, err := p.selects.LockAll(p.t.Context(), &coordv1.LockAllRequest{Lease: p.lease, RequestId: "1", Arms: arms})
		return err
	}
}

func sendWith(change func(*coordv1.SendRequest)) func(*unaryClient) error {
	return func(p *unaryClient) error {
		req := &coordv1.SendRequest{Lease: p.lease, RequestId: "1", Name: "c", Capacity: proto.Int64(1)}
		change(req)
		_, err := p.channels.Send(p.t.Context(), req)
		return err
	}
}

func updateWith(change func(*coordv1.MapOp)) func(*unaryClient) error {
	return func(p *unaryClient) error {
		op := &coordv1.MapOp{Name: "m", Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte("k")}
		change(op)
		_, err := p.maps.Update(p.t.Context(), &coordv1.UpdateRequest{Lease: p.lease, RequestId: "1", Op: op})
		return err
	}
}

// The message names the field that is wrong, and the call does not reach the log.
func TestInvalidArgumentsOfVersion6(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		entries := n.engine.numEntries()
		for _, test := range [][2]string{
			{`TakeTokens name:"l" count:-1`, "count is -1"},
			{`TakeTokens name:"l" bucket{rate:nan}`, "rate is NaN"},
			{`TakeTokens name:"l" bucket{burst:-1}`, "burst is -1"},
			{`ReserveTokens name:"l" count:2000000000000`, "count is"},
			{`ReserveTokens name:""`, "name is empty"},
			{`CancelReservation name:"l" reservation:"x"`, "reservation is malformed"},
			{`AdjustTokens name:"l" delta:-2000000000000`, "choose a value from -1099511627776 to 1099511627776"},
			{`SetLimiter name:"l"`, "changes nothing"},
			{`SetLimiter name:"l" rate:-1`, "rate is -1"},
			{`LockAll arms{kind:KIND_LIMITER name:"l"}`, "is a limiter"},
			{`Select arms{kind:KIND_LIMITER name:"l" limit:3}`, "does not apply to a limiter"},
			{`Select arms{kind:KIND_LOCK name:"x" bucket{burst:1}}`, "does not apply to a lock"},
			{`Select arms{kind:KIND_LOCK name:"x" delay{seconds:1}}`, "does not apply to a lock"},
			{`Select arms{kind:KIND_LOCK name:"x"} group:"g"`, "group applies only"},
			{`Select arms{kind:KIND_ONCE name:"o"} min_hold{seconds:1}`, "min_hold applies only"},
			{`Select arms{kind:KIND_CHAN name:"c" limit:1 side:SIDE_RECEIVE delay{seconds:1}}`, "delay is not allowed on a receive"},
			{`Acquire name:"s" group:"a\nb"`, `group is "a\nb"`},
			{`Release hold:"h" count:1 slots:1`, "both set"},
			{`Release hold:"h" slots:[1,2,1]`, "slot 1 is named twice"},
			{`Release hold:"h" slots:-1`, "a slot is -1"},
			{`Release hold:"h" ` + strings.Repeat("slots:1 ", 4097), "at most 4096"},
			{`Lock names:"x" min_hold{seconds:90000}`, "min_hold is 25h"},
			{`Complete run:"r" keep{seconds:-1}`, "keep is -1s"},
			{`Send name:"c" delay{seconds:-1}`, "delay is -1s"},
			{`Send name:"c" capacity:0 delay{seconds:1}`, "capacity 0"},
			{`Nack delivery:"d" reason:"` + strings.Repeat("r", 1025) + `"`, "reason has 1025 bytes"},
			{`SetRetryPolicy name:"c" capacity:0`, "capacity 0"},
			{`SetRetryPolicy name:"c" policy{max_attempts:-1}`, "max_attempts is -1"},
			{`SetRetryPolicy name:"c" policy{max_attempts:1}`, "dead_letter is empty"},
			{`SetRetryPolicy name:"c" policy{dead_letter:"c"}`, "the channel itself"},
			{`SetRetryPolicy name:"c" policy{backoff{seconds:2} max_backoff{seconds:1}}`, "shorter than backoff"},
			{`Redrive name:"c" dead_letter:"d" count:4097`, "count is 4097"},
		} {
			s.refused(test[0], "INVALID", test[1])
		}
		if more := n.engine.numEntries() - entries; more != 0 {
			s.t.Errorf("the calls made %d log entries", more)
		}
	})
}
