package gateway

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "coordd.dev/api/coord/v1"
)

// A route maps an HTTP path to a gRPC method. TestPaths checks the routes against api/coord/v1/http.yaml.
type route struct {
	method  string // GET or POST
	rpc     string // full name of the gRPC method
	request protoreflect.MessageType
	streams bool
}

// findRoute returns the route for a request. If there is none, it writes an error response and returns false.
func (g *Gateway) findRoute(w http.ResponseWriter, r *http.Request) (route, bool) {
	to, ok := g.routes[r.URL.Path]
	switch {
	case !ok:
		writeError(w, http.StatusNotFound, codes.Unimplemented, "request", "the path "+strconv.Quote(r.URL.Path)+" does not exist", "see docs/api.md for the list of paths")
	case r.Method != to.method:
		w.Header().Set("Allow", to.method)
		writeError(w, http.StatusMethodNotAllowed, codes.Unimplemented, "request", "the path does not support this method", "use "+to.method)
	default:
		return to, true
	}
	return route{}, false
}

func newRoutes() (map[string]route, error) {
	routes := make(map[string]route)
	for method, paths := range map[string]map[string]string{http.MethodGet: getPaths(), http.MethodPost: postPaths()} {
		for path, rpc := range paths {
			found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(rpc[1:], "/", ".")))
			if err != nil {
				return nil, fmt.Errorf("find method %s: %w", rpc, err)
			}
			desc := found.(protoreflect.MethodDescriptor)
			request, err := protoregistry.GlobalTypes.FindMessageByName(desc.Input().FullName())
			if err != nil {
				return nil, fmt.Errorf("find request of %s: %w", rpc, err)
			}
			routes[path] = route{method, rpc, request, desc.IsStreamingServer()}
		}
	}
	return routes, nil
}

func getPaths() map[string]string {
	return map[string]string{
		"/v1/sessions":            v1.SessionService_ListSessions_FullMethodName,
		"/v1/elections:leader":    v1.ElectionService_GetLeader_FullMethodName,
		"/v1/maps:load":           v1.MapService_Load_FullMethodName,
		"/v1/maps:range":          v1.MapService_Range_FullMethodName,
		"/v1/objects":             v1.InspectService_ListObjects_FullMethodName,
		"/v1/objects:describe":    v1.InspectService_DescribeObject_FullMethodName,
		"/v1/objects:explain":     v1.InspectService_ExplainObject_FullMethodName,
		"/v1/objects:history":     v1.InspectService_GetHistory_FullMethodName,
		"/v1/objects:waits":       v1.InspectService_GetWaitGraph_FullMethodName,
		"/v1/objects:watch":       v1.InspectService_Watch_FullMethodName,
		"/v1/rights:check":        v1.InspectService_CheckRight_FullMethodName,
		"/v1/overview/objects":    v1.OverviewService_SearchObjects_FullMethodName,
		"/v1/overview/object":     v1.OverviewService_GetObject_FullMethodName,
		"/v1/overview/sessions":   v1.OverviewService_SearchSessions_FullMethodName,
		"/v1/overview/contention": v1.OverviewService_GetContention_FullMethodName,
		"/v1/overview/activity":   v1.OverviewService_GetActivity_FullMethodName,
		"/v1/overview/members":    v1.OverviewService_SurveyMembers_FullMethodName,
		"/v1/usage":               v1.UsageService_GetUsage_FullMethodName,
		"/v1/jobs":                v1.UsageService_ListJobs_FullMethodName,
		"/v1/deadletters":         v1.UsageService_ListDeadLetters_FullMethodName,
		"/v1/status":              v1.ClusterService_Status_FullMethodName,
		"/v1/leader":              v1.ClusterService_AwaitLeader_FullMethodName,
	}
}

func postPaths() map[string]string {
	return map[string]string{
		"/v1/sessions:open":           v1.SessionService_OpenSession_FullMethodName,
		"/v1/sessions:close":          v1.SessionService_CloseSession_FullMethodName,
		"/v1/sessions:renew":          v1.SessionService_Renew_FullMethodName,
		"/v1/sessions:revoke":         v1.SessionService_RevokeSession_FullMethodName,
		"/v1/calls:cancel":            v1.SessionService_CancelCall_FullMethodName,
		"/v1/locks:lock":              v1.LockService_Lock_FullMethodName,
		"/v1/locks:unlock":            v1.LockService_Unlock_FullMethodName,
		"/v1/semaphores:acquire":      v1.SemaphoreService_Acquire_FullMethodName,
		"/v1/semaphores:release":      v1.SemaphoreService_Release_FullMethodName,
		"/v1/semaphores:resize":       v1.SemaphoreService_Resize_FullMethodName,
		"/v1/elections:campaign":      v1.ElectionService_Campaign_FullMethodName,
		"/v1/elections:proclaim":      v1.ElectionService_Proclaim_FullMethodName,
		"/v1/elections:resign":        v1.ElectionService_Resign_FullMethodName,
		"/v1/elections:transfer":      v1.ElectionService_TransferLeadership_FullMethodName,
		"/v1/channels:send":           v1.ChannelService_Send_FullMethodName,
		"/v1/channels:sendall":        v1.ChannelService_SendAll_FullMethodName,
		"/v1/channels:receive":        v1.ChannelService_Receive_FullMethodName,
		"/v1/channels:acknowledge":    v1.ChannelService_Acknowledge_FullMethodName,
		"/v1/channels:giveback":       v1.ChannelService_GiveBack_FullMethodName,
		"/v1/channels:close":          v1.ChannelService_CloseChannel_FullMethodName,
		"/v1/channels:resize":         v1.ChannelService_ResizeChannel_FullMethodName,
		"/v1/channels:nack":           v1.ChannelService_Nack_FullMethodName,
		"/v1/channels:setretrypolicy": v1.ChannelService_SetRetryPolicy_FullMethodName,
		"/v1/channels:redrive":        v1.ChannelService_Redrive_FullMethodName,
		"/v1/limiters:take":           v1.LimiterService_TakeTokens_FullMethodName,
		"/v1/limiters:reserve":        v1.LimiterService_ReserveTokens_FullMethodName,
		"/v1/limiters:cancel":         v1.LimiterService_CancelReservation_FullMethodName,
		"/v1/limiters:adjust":         v1.LimiterService_AdjustTokens_FullMethodName,
		"/v1/limiters:set":            v1.LimiterService_SetLimiter_FullMethodName,
		"/v1/waitgroups:add":          v1.WaitGroupService_Add_FullMethodName,
		"/v1/waitgroups:wait":         v1.WaitGroupService_Wait_FullMethodName,
		"/v1/onces:begin":             v1.OnceService_Begin_FullMethodName,
		"/v1/onces:complete":          v1.OnceService_Complete_FullMethodName,
		"/v1/onces:abandon":           v1.OnceService_Abandon_FullMethodName,
		"/v1/conds:await":             v1.CondService_AwaitSignal_FullMethodName,
		"/v1/conds:signal":            v1.CondService_Signal_FullMethodName,
		"/v1/conds:broadcast":         v1.CondService_Broadcast_FullMethodName,
		"/v1/maps:update":             v1.MapService_Update_FullMethodName,
		"/v1/objects:select":          v1.SelectService_Select_FullMethodName,
		"/v1/objects:lockall":         v1.SelectService_LockAll_FullMethodName,
		"/v1/objects:delete":          v1.ObjectService_DeleteObject_FullMethodName,
		"/v1/holds:revoke":            v1.ObjectService_RevokeHold_FullMethodName,
		"/v1/objects:deleteall":       v1.UsageService_DeleteObjects_FullMethodName,
		"/v1/sessions:revokeall":      v1.UsageService_RevokeSessions_FullMethodName,
		"/v1/channels:purge":          v1.UsageService_PurgeChannel_FullMethodName,
		"/v1/jobs:remove":             v1.UsageService_RemoveJob_FullMethodName,
		"/v1/deadletters:redrive":     v1.UsageService_RedriveDeadLetter_FullMethodName,
		"/v1/members:add":             v1.ClusterService_AddMember_FullMethodName,
		"/v1/members:remove":          v1.ClusterService_RemoveMember_FullMethodName,
		"/v1/members:transfer":        v1.ClusterService_TransferLeader_FullMethodName,
		"/v1/upgrade:finish":          v1.ClusterService_FinishUpgrade_FullMethodName,
		"/v1/snapshots:skipwait":      v1.ClusterService_SkipRestoreWait_FullMethodName,
	}
}
