package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// methodsByPermission lists the methods by the permission for "team/x" that they need. It does not use
// the table of the server.
func methodsByPermission() map[string]string {
	return map[string]string{
		"none": "grpc.health.v1.Health/Check grpc.health.v1.Health/List grpc.health.v1.Health/Watch",
		"node": "SessionService/CheckKeys", // no client has this permission
		"principal": "grpc.reflection.v1.ServerReflection/ServerReflectionInfo " +
			"SessionService/Attach SessionService/AttachMany SessionService/Renew SessionService/OpenSession SessionService/CloseSession SessionService/CancelCall " +
			"LockService/Unlock SemaphoreService/Release ElectionService/Proclaim ElectionService/Resign ElectionService/TransferLeadership " +
			"ChannelService/Acknowledge ChannelService/GiveBack ChannelService/Nack OnceService/Complete OnceService/Abandon ClusterService/Status " +
			"ClusterService/AwaitLeader OverviewService/GetActivity OverviewService/SurveyMembers InspectService/CheckRight UsageService/GetUsage",
		"read": "ElectionService/GetLeader MapService/Load MapService/Range InspectService/ListObjects InspectService/DescribeObject " +
			"InspectService/ExplainObject InspectService/GetHistory InspectService/Watch " +
			"OverviewService/SearchObjects OverviewService/GetObject OverviewService/GetContention UsageService/ListDeadLetters UsageService/ListJobs",
		"read all": "InspectService/GetWaitGraph",
		"sessions": "SessionService/ListSessions OverviewService/SearchSessions UsageService/RevokeSessions",
		"acquire": "LockService/Lock SemaphoreService/Acquire ElectionService/Campaign ChannelService/Send ChannelService/Receive " +
			"ChannelService/CloseChannel WaitGroupService/Add WaitGroupService/Wait OnceService/Begin CondService/AwaitSignal " +
			"CondService/Signal CondService/Broadcast MapService/Update SelectService/Select SelectService/LockAll " +
			"ChannelService/SetRetryPolicy ChannelService/Redrive ChannelService/SendAll LimiterService/TakeTokens LimiterService/ReserveTokens " +
			"LimiterService/CancelReservation LimiterService/AdjustTokens UsageService/RedriveDeadLetter",
		"admin": "SemaphoreService/Resize ChannelService/ResizeChannel ObjectService/DeleteObject ObjectService/RevokeHold LimiterService/SetLimiter " +
			"UsageService/DeleteObjects UsageService/PurgeChannel UsageService/RemoveJob",
		"admin cluster": "SessionService/RevokeSession ClusterService/AddMember ClusterService/RemoveMember ClusterService/TransferLeader " +
			"ClusterService/SaveSnapshot ClusterService/RestoreSnapshot ClusterService/SkipRestoreWait ClusterService/FinishUpgrade ClusterService/CollectDebug",
	}
}

// Each of eight clients calls each method.
func TestPermissionsOfAllMethods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expired := strings.Replace(principalJSON("expired", allRights()), `"}]`, `","expires":"1999-01-01T00:00:00Z"}]`, 1)
		n := startSecured(t,
			principalJSON("reader", ruleJSON("*", "team/*", "read", "")),
			principalJSON("acquirer", ruleJSON("*", "team/*", "acquire", "")),
			principalJSON("admin", allRights()),
			principalJSON("denied", allRights()+","+ruleJSON("*", "team/*", "read acquire admin", `,"deny":true`)),
			principalJSON("nothing", ""), expired)
		permissions := map[string][]string{ // clients without valid credentials have no entry
			"reader":   {"principal", "read"},
			"acquirer": {"principal", "acquire"},
			"admin":    {"principal", "read", "sessions", "acquire", "admin", "admin cluster", "read all"},
			"denied":   {"principal", "admin cluster"},
			"nothing":  {"principal"},
		}
		count := 0
		for permission, methods := range methodsByPermission() {
			for _, method := range strings.Fields(methods) {
				count++
				if !strings.HasPrefix(method, "grpc.") {
					method = "coord.v1." + method
				}
				for _, client := range []string{"reader", "acquirer", "admin", "denied", "nothing", "expired", "wrong token", ""} {
					conn := n.as(client)
					if client == "" {
						conn = n.conn
					}
					granted, known := permissions[client]
					want := coordv1.Reason(0)
					switch {
					case permission == "none":
					case !known:
						want = coordv1.Reason_REASON_UNAUTHENTICATED
					case !slices.Contains(granted, permission):
						want = coordv1.Reason_REASON_FORBIDDEN
					}
					got := refusalOf(t, conn, method)
					if got != coordv1.Reason_REASON_UNAUTHENTICATED && got != coordv1.Reason_REASON_FORBIDDEN {
						got = 0 // the server has checked the permissions
					}
					if got != want {
						t.Errorf("%s, called by %q, needs the permission %q: the reason is %v, want %v", method, client, permission, got, want)
					}
				}
			}
		}
		if all := numMethods(t); count != all {
			t.Errorf("the test calls %d methods, but the server has %d", count, all)
		}
	})
}

// The users of a wait group can reset it, but cannot delete other objects.
func TestDeletingWaitGroupNeedsAcquire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("acquirer", ruleJSON("*", "team/*", "acquire", "")))
		s := newScript(t, n.as("acquirer"))
		s.refused(`DeleteObject kind:KIND_WAIT_GROUP name:"team/x"`, "NOT_FOUND", "")
		s.refused(`DeleteObject kind:KIND_WAIT_GROUP name:"other/x"`, "FORBIDDEN", "acquire")
		s.refused(`DeleteObject kind:KIND_ONCE name:"team/x"`, "FORBIDDEN", "admin")
	})
}

// numMethods returns the number of methods that the server has, without the old version of reflection.
func numMethods(t *testing.T) (count int) {
	t.Helper()
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		switch f.Package() {
		case "coord.v1", "grpc.health.v1", "grpc.reflection.v1":
			for i := range f.Services().Len() {
				count += f.Services().Get(i).Methods().Len()
			}
		}
		return true
	})
	return count
}

// refusalOf calls a method for "team/x" and returns the reason of the refusal.
func refusalOf(t *testing.T, conn grpc.ClientConnInterface, method string) coordv1.Reason {
	t.Helper()
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method, "/", ".")))
	if err != nil {
		t.Fatal(err)
	}
	m := found.(protoreflect.MethodDescriptor)
	newMessage := func(d protoreflect.MessageDescriptor) proto.Message {
		typ, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		if err != nil {
			t.Fatal(err)
		}
		return typ.New().Interface()
	}
	request, response := newMessage(m.Input()), newMessage(m.Output())
	nameTeamObjects(request.ProtoReflect())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return rpcerror.ReasonOf(conn.Invoke(ctx, "/"+method, request, response))
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+method)
	if err != nil {
		return rpcerror.ReasonOf(err)
	}
	_ = stream.SendMsg(request) // RecvMsg returns the error
	_ = stream.CloseSend()
	return rpcerror.ReasonOf(stream.RecvMsg(response))
}

// nameTeamObjects sets all names in a request to "team/x", and kinds to locks.
func nameTeamObjects(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	text := protoreflect.ValueOfString("team/x")
	for _, name := range []protoreflect.Name{"name", "prefix", "lock"} {
		if f := fields.ByName(name); f != nil {
			m.Set(f, text)
		}
	}
	if f := fields.ByName("names"); f != nil {
		m.Mutable(f).List().Append(text)
	}
	if f := fields.ByName("kind"); f != nil {
		m.Set(f, protoreflect.ValueOfEnum(1))
	}
	if f := fields.ByName("arms"); f != nil {
		list := m.Mutable(f).List()
		nameTeamObjects(list.AppendMutable().Message())
	}
	if f := fields.ByName("op"); f != nil && f.Message() != nil {
		nameTeamObjects(m.Mutable(f).Message())
	}
}

// The error for a deadlock describes all waiters in the cycle, but leaves out the names of objects that
// the caller may not see. An administrator sees all names.
func TestDeadlockHidesSecretNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("lock", "team/*", "acquire", "")), principalJSON("root", allRights()))
		// lockWhileHolding waits for a lock and keeps the first hold of the session, which is for held.
		lockWhileHolding := func(c *streamClient, name, held, note string) *coordv1.Op {
			op := lockOp(name)
			op.GetWait().Lineage = []*coordv1.NamedHold{{SessionId: c.id, Seq: 1, Site: held + ".go:1"}}
			op.GetWait().Note, op.GetWait().Site = note, name+".go:2"
			return op
		}
		p, q, r := n.newStreamClientAs("p", 1), n.newStreamClientAs("root", 2), n.newStreamClientAs("root", 3)
		p.mustLock("team/x")
		q.mustLock("team/y")
		r.mustLock("secret")
		q.send(lockWhileHolding(q, "secret", "y", "about secret"))
		synctest.Wait()
		r.send(lockWhileHolding(r, "team/x", "secret", "about x"))
		synctest.Wait()
		deadlock := p.wantOutcome(p.send(lockWhileHolding(p, "team/y", "x", "")), coordv1.Code_CODE_DEADLOCK)
		text := fmt.Sprint(deadlock)
		if len(deadlock.GetCycle()) != 3 || strings.Contains(text, "secret") || !strings.Contains(text, "about x") ||
			strings.Count(text, `name:"team/x"`) != 2 || strings.Count(text, `name:"team/y"`) != 2 {
			t.Errorf("the outcome for p is %s, want three waiters with team/x and team/y, without the secret", text)
		}

		root := n.newStreamClientAs("root", 4)
		root.mustLock("team/z")
		p.send(lockWhileHolding(p, "team/z", "x", ""))
		synctest.Wait()
		deadlock = root.wantOutcome(root.send(lockWhileHolding(root, "secret", "z", "")), coordv1.Code_CODE_DEADLOCK)
		if text = fmt.Sprint(deadlock); !strings.Contains(text, "secret") {
			t.Errorf("the outcome for root is %s, want all names", text)
		}
	})
}

func TestDeadlockOfUnaryCallHidesSecretNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("lock", "team/*", "acquire", "")), principalJSON("root", allRights()))
		a, p := n.newStreamClientAs("root", 1), newUnaryClient(t, n.as("p"))
		p.mustLock("held", "team/y")
		a.mustLock("team/x")
		a.mustLock("secret")
		wait := lockOp("team/y")
		wait.GetWait().Lineage = []*coordv1.NamedHold{{SessionId: a.id, Seq: 1}, {SessionId: a.id, Seq: 2}}
		a.send(wait)
		synctest.Wait()
		_, err := p.selects.LockAll(t.Context(), &coordv1.LockAllRequest{
			Lease: p.lease, RequestId: "1", Priority: 1, Arms: []*coordv1.Arm{lockArm("team/x"), lockArm("team/y")},
		})
		wantReason(t, err, coordv1.Reason_REASON_DEADLOCK)
		holds, text := 0, ""
		for _, d := range status.Convert(err).Details() {
			if w, ok := d.(*coordv1.CycleWait); ok {
				holds += len(w.GetHolds())
				text += fmt.Sprint(w)
			}
		}
		if holds < 2 || strings.Contains(text, "secret") || !strings.Contains(text, `name:"team/x"`) {
			t.Errorf("the error describes %d holds: %s, want team/x without the secret", holds, text)
		}
	})
}
