package world

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

// rpcCounts holds the number of successful responses that the nodes have sent, by the full name of the method.
type rpcCounts map[string]*atomic.Int64

// countRPCs counts responses until t ends.
func countRPCs(t *testing.T) rpcCounts {
	counts := rpcCounts{}
	wrapServices(t, counts.wrap)
	return counts
}

// wrapServices replaces the handlers in the generated service descriptions until t ends. The nodes serve both gRPC and JSON
// through these handlers. If a service is missing here, the completeness check reports its methods.
func wrapServices(t *testing.T, wrap func(*grpc.ServiceDesc)) {
	for _, service := range []*grpc.ServiceDesc{
		&coordv1.ChannelService_ServiceDesc, &coordv1.ClusterService_ServiceDesc, &coordv1.CondService_ServiceDesc,
		&coordv1.ElectionService_ServiceDesc, &coordv1.InspectService_ServiceDesc, &coordv1.LimiterService_ServiceDesc,
		&coordv1.LockService_ServiceDesc, &coordv1.MapService_ServiceDesc, &coordv1.ObjectService_ServiceDesc,
		&coordv1.OnceService_ServiceDesc, &coordv1.OverviewService_ServiceDesc, &coordv1.SelectService_ServiceDesc,
		&coordv1.SemaphoreService_ServiceDesc, &coordv1.SessionService_ServiceDesc, &coordv1.UsageService_ServiceDesc,
		&coordv1.WaitGroupService_ServiceDesc,
	} {
		original := *service
		t.Cleanup(func() { *service = original })
		service.Methods, service.Streams = slices.Clone(service.Methods), slices.Clone(service.Streams)
		wrap(service)
	}
}

func (c rpcCounts) wrap(service *grpc.ServiceDesc) {
	for i, m := range service.Methods {
		n := new(atomic.Int64)
		c[service.ServiceName+"."+m.MethodName] = n
		service.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, in grpc.UnaryServerInterceptor) (any, error) {
			response, err := m.Handler(srv, ctx, decode, in)
			if err == nil {
				n.Add(1)
			}
			return response, err
		}
	}
	for i, s := range service.Streams {
		n := new(atomic.Int64)
		c[service.ServiceName+"."+s.StreamName] = n
		service.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error { return s.Handler(srv, countedStream{stream, n}) }
	}
}

// addTo adds the counts to those of a trial.Result.
func (c rpcCounts) addTo(reached map[string]int) {
	for method, n := range c {
		reached[method] = int(n.Load())
	}
}

type countedStream struct {
	grpc.ServerStream
	responses *atomic.Int64
}

// SendMsg implements grpc.ServerStream.
func (s countedStream) SendMsg(m any) error {
	s.responses.Add(1)
	return s.ServerStream.SendMsg(m)
}
