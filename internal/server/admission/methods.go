package admission

import (
	"maps"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha" // some clients still use it

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
)

// This file lists the permissions that each method and op requires. Calls to an unlisted method are rejected, and a
// test checks that no method is missing.

// A Permission is the right to do something with a resource.
type Permission struct {
	verb rights.Verb
	on   rights.Resource
}

// A MethodRule says who may call a method.
type MethodRule struct {
	public         bool                       // the caller does not have to authenticate
	nodesOnly      bool                       // only nodes may call the method; see WithNodeCaller
	permissions    []Permission               // permissions that every request requires
	permissionsFor func(req any) []Permission // returns what one request requires; an empty result forbids the call
	opensSession   bool                       // the audit log records the new session
	awaitsLeader   bool                       // has a separate quota, because each program keeps one such call open
	alwaysAudited  bool                       // an operator's change, so audited even without an admin permission
	neverLimited   bool                       // exempt from quotas, like renewals, releases and health checks (rule H1)
}

// anyPrincipal is the rule for methods that every principal may call. Most of them act on a session, so the caller
// also needs that session's secret.
func anyPrincipal() MethodRule { return MethodRule{} }

// neverLimited is like anyPrincipal, but also exempts the method from quotas.
func neverLimited() MethodRule { return MethodRule{neverLimited: true} }

// RenewsOrReleases reports whether a method only maintains or gives up what the caller's session already has.
func (r MethodRule) RenewsOrReleases() bool {
	return r.neverLimited && r.permissions == nil && r.permissionsFor == nil
}

// exempt returns a copy of the rule that also exempts the method from quotas.
func (r MethodRule) exempt() MethodRule {
	r.neverLimited = true
	return r
}

// isExempt reports whether a request is exempt from the call quota. protocol.OpUrgency does the same for ops on
// streams.
func isExempt(row MethodRule, req any) bool {
	switch r := req.(type) {
	case *coordv1.AddRequest:
		return r.GetDelta() <= 0
	case *coordv1.UpdateRequest:
		return protocol.ParseMapOp(&coordv1.MapOp{Verb: r.GetOp().GetVerb()}).Verb.Deletes()
	case *coordv1.AdjustTokensRequest:
		return r.GetDelta() <= 0
	}
	return row.neverLimited
}

// namedObject is the rule for methods whose request names an object of kind k.
func namedObject(v rights.Verb, k core.Kind) MethodRule {
	return fromRequest(func(r interface{ GetName() string }) []Permission {
		return []Permission{{v, resource(k, r.GetName())}}
	})
}

// objectOfKind is the rule for methods whose request specifies both an object's kind and its name.
func objectOfKind(v rights.Verb) MethodRule {
	type request interface {
		GetKind() coordv1.Kind
		GetName() string
	}
	return fromRequest(func(r request) []Permission {
		return []Permission{{v, resource(protocol.ParseKind(r.GetKind()), r.GetName())}}
	})
}

// eachArm is the rule for methods that wait for several objects.
func eachArm() MethodRule {
	return fromRequest(func(r interface{ GetArms() []*coordv1.Arm }) []Permission {
		var out []Permission
		for _, a := range r.GetArms() {
			out = append(out, Permission{rights.Acquire, resource(protocol.ParseKind(a.GetKind()), a.GetName())})
		}
		return out
	})
}

// fromRequest is the rule for methods whose permissions depend on a request of type R.
func fromRequest[R any](of func(R) []Permission) MethodRule {
	return MethodRule{permissionsFor: func(req any) []Permission {
		r, ok := req.(R)
		if !ok {
			return nil
		}
		return of(r)
	}}
}

// clusterAdmin is the rule for methods that change the cluster or read all of its state.
func clusterAdmin() MethodRule {
	return MethodRule{permissions: []Permission{{rights.Admin, rights.Resource{Kind: rights.Cluster}}}}
}

// resource returns the Resource for one object. It truncates long names in the same way as the commands in the log
// (see protocol.Clip).
func resource(k core.Kind, name string) rights.Resource {
	return rights.Resource{Kind: rights.Kind(k), Name: protocol.Clip(name, core.MaxName)}
}

// withPrefix returns the Resource for all objects of kind k whose names begin with prefix. An unspecified kind means
// all kinds.
func withPrefix(k coordv1.Kind, prefix string) rights.Resource {
	if k == coordv1.Kind_KIND_UNSPECIFIED {
		return rights.Resource{Kind: rights.AnyKind, Name: protocol.Clip(prefix, core.MaxName), Prefix: true}
	}
	return rights.Resource{Kind: rights.Kind(protocol.ParseKind(k)), Name: protocol.Clip(prefix, core.MaxName), Prefix: true}
}

// methodRules returns the rules by full method name.
func methodRules() map[string]MethodRule {
	table := objectMethods()
	maps.Copy(table, otherMethods())
	return table
}

// otherMethods returns the rules of methods about sessions, the cluster and the node.
func otherMethods() map[string]MethodRule {
	return map[string]MethodRule{
		healthv1.Health_Check_FullMethodName: {public: true, neverLimited: true},
		healthv1.Health_Watch_FullMethodName: {public: true},
		healthv1.Health_List_FullMethodName:  {public: true, neverLimited: true},

		reflectionv1.ServerReflection_ServerReflectionInfo_FullMethodName:      anyPrincipal(),
		reflectionv1alpha.ServerReflection_ServerReflectionInfo_FullMethodName: anyPrincipal(),

		coordv1.SessionService_Attach_FullMethodName:        anyPrincipal(), // PermitOps checks each op
		coordv1.SessionService_AttachMany_FullMethodName:    anyPrincipal(),
		coordv1.SessionService_Renew_FullMethodName:         neverLimited(),
		coordv1.SessionService_OpenSession_FullMethodName:   {opensSession: true},
		coordv1.SessionService_CloseSession_FullMethodName:  neverLimited(),
		coordv1.SessionService_CancelCall_FullMethodName:    neverLimited(),
		coordv1.SessionService_ListSessions_FullMethodName:  {permissions: []Permission{{rights.Read, rights.All(rights.Session)}}}, // but see isAboutCaller
		coordv1.SessionService_RevokeSession_FullMethodName: fromRequest(revokePermissions),
		coordv1.SessionService_CheckKeys_FullMethodName:     {nodesOnly: true},

		coordv1.InspectService_CheckRight_FullMethodName: clusterAdmin(), // but see isAboutCaller

		coordv1.OverviewService_SearchSessions_FullMethodName: fromRequest(searchSessionsPermissions),
		coordv1.OverviewService_GetActivity_FullMethodName:    anyPrincipal(),
		coordv1.OverviewService_SurveyMembers_FullMethodName:  anyPrincipal(),

		coordv1.UsageService_GetUsage_FullMethodName:          {permissions: readCluster()}, // but see isAboutCaller
		coordv1.UsageService_DeleteObjects_FullMethodName:     fromRequest(deleteObjectsPermissions).exempt(),
		coordv1.UsageService_RevokeSessions_FullMethodName:    {permissions: []Permission{{rights.Admin, rights.All(rights.Session)}}, neverLimited: true},
		coordv1.UsageService_PurgeChannel_FullMethodName:      namedObject(rights.Admin, core.Channel).exempt(),
		coordv1.UsageService_ListJobs_FullMethodName:          namedObject(rights.Read, core.Channel),
		coordv1.UsageService_RemoveJob_FullMethodName:         namedObject(rights.Admin, core.Channel).exempt(),
		coordv1.UsageService_ListDeadLetters_FullMethodName:   namedObject(rights.Read, core.Channel),
		coordv1.UsageService_RedriveDeadLetter_FullMethodName: {permissionsFor: namedObject(rights.Acquire, core.Channel).permissionsFor, alwaysAudited: true},

		coordv1.ClusterService_AwaitLeader_FullMethodName:     {awaitsLeader: true},
		coordv1.ClusterService_Status_FullMethodName:          neverLimited(),
		coordv1.ClusterService_AddMember_FullMethodName:       clusterAdmin(),
		coordv1.ClusterService_RemoveMember_FullMethodName:    clusterAdmin(),
		coordv1.ClusterService_TransferLeader_FullMethodName:  clusterAdmin(),
		coordv1.ClusterService_SaveSnapshot_FullMethodName:    clusterAdmin(),
		coordv1.ClusterService_RestoreSnapshot_FullMethodName: clusterAdmin(),
		coordv1.ClusterService_FinishUpgrade_FullMethodName:   clusterAdmin(),
		coordv1.ClusterService_SkipRestoreWait_FullMethodName: clusterAdmin(),
		coordv1.ClusterService_CollectDebug_FullMethodName:    clusterAdmin(),
	}
}

// objectMethods returns the rules of methods about objects.
func objectMethods() map[string]MethodRule {
	acquire := func(k core.Kind) MethodRule { return namedObject(rights.Acquire, k) }
	return map[string]MethodRule{
		coordv1.LockService_Lock_FullMethodName:   fromRequest(lockPermissions),
		coordv1.LockService_Unlock_FullMethodName: neverLimited(),

		coordv1.SemaphoreService_Acquire_FullMethodName: acquire(core.Semaphore),
		coordv1.SemaphoreService_Release_FullMethodName: neverLimited(),
		coordv1.SemaphoreService_Resize_FullMethodName:  namedObject(rights.Admin, core.Semaphore),

		coordv1.ElectionService_Campaign_FullMethodName:           acquire(core.Election),
		coordv1.ElectionService_Proclaim_FullMethodName:           anyPrincipal(),
		coordv1.ElectionService_Resign_FullMethodName:             neverLimited(),
		coordv1.ElectionService_TransferLeadership_FullMethodName: neverLimited(),
		coordv1.ElectionService_GetLeader_FullMethodName:          namedObject(rights.Read, core.Election),

		coordv1.ChannelService_Send_FullMethodName:           acquire(core.Channel),
		coordv1.ChannelService_SendAll_FullMethodName:        acquire(core.Channel),
		coordv1.ChannelService_Receive_FullMethodName:        acquire(core.Channel),
		coordv1.ChannelService_Acknowledge_FullMethodName:    neverLimited(),
		coordv1.ChannelService_GiveBack_FullMethodName:       neverLimited(),
		coordv1.ChannelService_CloseChannel_FullMethodName:   acquire(core.Channel).exempt(),
		coordv1.ChannelService_ResizeChannel_FullMethodName:  namedObject(rights.Admin, core.Channel),
		coordv1.ChannelService_Nack_FullMethodName:           neverLimited(),
		coordv1.ChannelService_SetRetryPolicy_FullMethodName: fromRequest(retryPolicyPermissions),
		coordv1.ChannelService_Redrive_FullMethodName:        {permissionsFor: fromRequest(redrivePermissions).permissionsFor, alwaysAudited: true},

		coordv1.LimiterService_TakeTokens_FullMethodName:        acquire(core.Limiter),
		coordv1.LimiterService_ReserveTokens_FullMethodName:     acquire(core.Limiter),
		coordv1.LimiterService_CancelReservation_FullMethodName: acquire(core.Limiter).exempt(),
		coordv1.LimiterService_AdjustTokens_FullMethodName:      acquire(core.Limiter),
		coordv1.LimiterService_SetLimiter_FullMethodName:        namedObject(rights.Admin, core.Limiter),

		coordv1.WaitGroupService_Add_FullMethodName:  acquire(core.WaitGroup),
		coordv1.WaitGroupService_Wait_FullMethodName: acquire(core.WaitGroup),

		coordv1.OnceService_Begin_FullMethodName:    acquire(core.Once),
		coordv1.OnceService_Complete_FullMethodName: neverLimited(),
		coordv1.OnceService_Abandon_FullMethodName:  neverLimited(),

		coordv1.CondService_AwaitSignal_FullMethodName: fromRequest(awaitSignalPermissions),
		coordv1.CondService_Signal_FullMethodName:      acquire(core.Cond),
		coordv1.CondService_Broadcast_FullMethodName:   acquire(core.Cond),

		coordv1.MapService_Load_FullMethodName:   namedObject(rights.Read, core.Map),
		coordv1.MapService_Range_FullMethodName:  namedObject(rights.Read, core.Map),
		coordv1.MapService_Update_FullMethodName: fromRequest(updatePermissions),

		coordv1.SelectService_Select_FullMethodName:  eachArm(),
		coordv1.SelectService_LockAll_FullMethodName: eachArm(),

		coordv1.ObjectService_DeleteObject_FullMethodName: fromRequest(deletePermissions).exempt(),
		coordv1.ObjectService_RevokeHold_FullMethodName:   objectOfKind(rights.Admin),

		coordv1.InspectService_ListObjects_FullMethodName:    fromRequest(listPermissions),
		coordv1.InspectService_DescribeObject_FullMethodName: objectOfKind(rights.Read),
		coordv1.InspectService_ExplainObject_FullMethodName:  objectOfKind(rights.Read),
		coordv1.InspectService_GetHistory_FullMethodName:     objectOfKind(rights.Read),
		coordv1.InspectService_GetWaitGraph_FullMethodName:   fromRequest(waitGraphPermissions),
		coordv1.InspectService_Watch_FullMethodName:          fromRequest(watchPermissions),

		coordv1.OverviewService_SearchObjects_FullMethodName: fromRequest(listPermissions),
		coordv1.OverviewService_GetObject_FullMethodName:     objectOfKind(rights.Read),
		coordv1.OverviewService_GetContention_FullMethodName: fromRequest(listPermissions),
	}
}

func revokePermissions(r *coordv1.RevokeSessionRequest) []Permission {
	id := core.SessionID(r.GetSessionId()).String()
	return []Permission{{rights.Admin, rights.Resource{Kind: rights.Session, Name: id}}}
}

func deletePermissions(r *coordv1.DeleteObjectRequest) []Permission {
	kind := protocol.ParseKind(r.GetKind())
	return []Permission{{deleteVerb(kind), resource(kind, r.GetName())}}
}

// deleteVerb returns what deleting an object requires. A wait group stores only the mark that it was cut short,
// and its users must be able to clear that.
func deleteVerb(k core.Kind) rights.Verb {
	if k == core.WaitGroup {
		return rights.Acquire
	}
	return rights.Admin
}

func deleteObjectsPermissions(r *coordv1.DeleteObjectsRequest) []Permission {
	return []Permission{{rights.Admin, withPrefix(r.GetKind(), r.GetPrefix())}}
}

func lockPermissions(r *coordv1.LockRequest) []Permission {
	var out []Permission
	for _, name := range r.GetNames() {
		out = append(out, Permission{rights.Acquire, resource(core.Lock, name)})
	}
	return out
}

// awaitSignalPermissions requires permission on the condition variable, and on the lock that the caller reacquires
// after being signalled.
func awaitSignalPermissions(r *coordv1.AwaitSignalRequest) []Permission {
	return []Permission{
		{rights.Acquire, resource(core.Cond, r.GetName())},
		{rights.Acquire, resource(core.Lock, r.GetLock())},
	}
}

func updatePermissions(r *coordv1.UpdateRequest) []Permission {
	return []Permission{{mapVerb(r.GetOp().GetVerb()), resource(core.Map, r.GetOp().GetName())}}
}

func mapVerb(v coordv1.MapVerb) rights.Verb {
	if v == coordv1.MapVerb_MAP_VERB_LOAD || v == coordv1.MapVerb_MAP_VERB_RANGE {
		return rights.Read
	}
	return rights.Acquire
}

func searchSessionsPermissions(r *coordv1.SearchSessionsRequest) []Permission {
	if id := core.SessionID(r.GetSessionId()); id != 0 {
		return []Permission{{rights.Read, rights.Resource{Kind: rights.Session, Name: id.String()}}}
	}
	return []Permission{{rights.Read, rights.All(rights.Session)}}
}

// A listRequest asks for the objects whose names begin with a prefix. It may be restricted to one kind of object.
type listRequest interface {
	GetKind() coordv1.Kind
	GetPrefix() string
}

// listPermissions requires permission on every object that the list could contain. Filtering forbidden objects out of
// the list would not be enough, because page tokens and page sizes would still reveal those objects.
func listPermissions(r listRequest) []Permission {
	return []Permission{{rights.Read, withPrefix(r.GetKind(), r.GetPrefix())}}
}

// watchPermissions requires permission on every object that the watch could match, as listPermissions does.
func watchPermissions(r *coordv1.WatchRequest) []Permission {
	if r.GetName() == "" {
		return []Permission{{rights.Read, withPrefix(r.GetKind(), r.GetPrefix())}}
	}
	return []Permission{{rights.Read, resource(protocol.ParseKind(r.GetKind()), r.GetName())}}
}

func waitGraphPermissions(r *coordv1.GetWaitGraphRequest) []Permission {
	all := []Permission{{rights.Read, rights.All(rights.AnyKind)}}
	if k := protocol.ParseKind(r.GetKind()); k.Optional() {
		return append(all, Permission{rights.Read, rights.All(rights.Kind(k))})
	}
	return all
}

// noResource is a kind of resource to which no rule of the credentials file applies.
const noResource = rights.AnyKind + 1

// opPermissions appends the permissions that a stream's op requires. It inspects the op in the form that goes into
// the log, so the op that is checked is the one that is applied. Ops that are not listed here are forbidden.
func opPermissions(to []Permission, op *machine.Op) []Permission {
	on := func(v rights.Verb, o core.Object) []Permission {
		return append(to, Permission{v, rights.Resource{Kind: rights.Kind(o.Kind), Name: o.Name}})
	}
	switch op.Type {
	case machine.OpEnd, machine.OpRelease, machine.OpProclaim, machine.OpTransfer, machine.OpComplete, machine.OpAck,
		machine.OpReleaseSlots, machine.OpNack, machine.OpNoop, machine.OpLeave, machine.OpRefuse:
		return to // these ops affect only the session's own calls
	case machine.OpKey:
		return to // see PermitKeyOp
	case machine.OpWait, machine.OpCondWait:
		for i := range op.Wait.Arms {
			to = on(rights.Acquire, op.Wait.Arms[i].On)
		}
		if op.Type == machine.OpCondWait { // the value of its only arm is the name of the lock
			to = append(to, Permission{rights.Acquire, rights.Resource{Kind: rights.Kind(core.Lock), Name: op.Wait.Arms[0].Value}})
		}
		return to
	case machine.OpAdd, machine.OpClose, machine.OpSignal:
		return on(rights.Acquire, op.On)
	case machine.OpSendAll:
		return on(rights.Acquire, core.Object{Kind: core.Channel, Name: op.Batch.Channel})
	case machine.OpLimiter:
		if op.LimiterOp.Verb == machine.LimiterSet {
			return on(rights.Admin, op.On)
		}
		return on(rights.Acquire, op.On)
	case machine.OpSetPolicy:
		return appendChannel(on(rights.Acquire, op.On), op.Policy.DeadLetter)
	case machine.OpRedrive:
		return appendChannel(on(rights.Acquire, op.On), op.Value)
	case machine.OpMap:
		return on(mapVerb(coordv1.MapVerb(op.MapOp.Verb)), op.On)
	case machine.OpDescribe:
		return on(rights.Read, op.On)
	case machine.OpDelete:
		return on(deleteVerb(op.On.Kind), op.On)
	case machine.OpResize:
		return on(rights.Admin, op.On)
	default:
		return append(to, Permission{rights.Admin, rights.Resource{Kind: noResource}})
	}
}
