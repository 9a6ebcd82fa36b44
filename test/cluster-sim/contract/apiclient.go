package contract

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/jepsen-lite/load"
)

const (
	attemptLimit = 2 * time.Second
	retryDelay   = 100 * time.Millisecond
)

// A reason is a coord.v1.Reason without its prefix, such as "BUSY".
type reason string

func (r reason) Error() string { return string(r) }

// An apiClient calls the API by the rules of docs/api.md: it retries transient errors on the next node. It is safe for
// concurrent use.
type apiClient struct {
	endpoints []string
	conns     []*grpc.ClientConn // one per endpoint
	failovers atomic.Int64       // selects the current endpoint
	header    metadata.MD        // of every request
	http      *http.Client
	useJSON   bool // for the calls of sessions
}

func newAPIClient(w *load.Worker, token string) *apiClient {
	c := &apiClient{
		endpoints: w.Endpoints, header: metadata.MD{}, useJSON: w.Rand.IntN(3) == 0,
		http: &http.Client{Transport: &http.Transport{DialContext: w.DialHTTP}},
	}
	if token != "" {
		c.header.Set("authorization", "Bearer "+token)
	}
	c.failovers.Store(int64(w.Rand.IntN(len(w.Endpoints))))
	options := []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return w.DialHTTP(ctx, "tcp", address) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the dialer adds TLS if necessary
		grpc.WithMaxHeaderListSize(8 << 10),                      // the default of most other gRPC libraries
	}
	for _, address := range w.Endpoints {
		c.conns = append(c.conns, must(grpc.NewClient("passthrough:///"+address, options...)))
	}
	return c
}

func (c *apiClient) close() {
	c.http.CloseIdleConnections()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
}

// Invoke implements grpc.ClientConnInterface. A rejection matches its reason.
func (c *apiClient) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	for {
		failovers := c.failovers.Load()
		err := c.attempt(ctx, int(failovers)%len(c.conns), method, request.(proto.Message), response.(proto.Message))
		if !isTransient(err) {
			return err
		}
		c.failovers.CompareAndSwap(failovers, failovers+1)
		if !retryHasSameResult(request) || !sleep(ctx, retryDelay) {
			return errors.Join(errInconclusive, err)
		}
	}
}

// NewStream implements grpc.ClientConnInterface. It does not retry.
func (c *apiClient) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.conns[int(c.failovers.Load())%len(c.conns)].NewStream(metadata.NewOutgoingContext(ctx, c.header), desc, method)
}

func (c *apiClient) attempt(ctx context.Context, node int, method string, request, response proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()
	if _, inSession := request.(interface{ GetLease() *coordv1.Lease }); inSession && c.useJSON {
		return c.post(ctx, "http://"+c.endpoints[node]+"/v1/"+route(method), request, response)
	}
	return withReason(c.conns[node].Invoke(metadata.NewOutgoingContext(ctx, c.header), method, request, response))
}

func (c *apiClient) post(ctx context.Context, url string, request, response proto.Message) error {
	// protojson varies its whitespace between builds, and json.Marshal removes it.
	body := must(json.Marshal(json.RawMessage(must(protojson.Marshal(request)))))
	req := must(http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body)))
	req.Header = http.Header(c.header.Copy())
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK {
		return protojson.Unmarshal(body, response)
	}
	var failure struct {
		Error struct{ Reason, Message string }
	}
	if err := json.Unmarshal(body, &failure); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s", reason(failure.Error.Reason), failure.Error.Message)
}

// route returns the JSON route of a method that takes a lease. Most consist of the service and the method's first word.
func route(method string) string {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/coord.v1."), "Service/")
	if i := strings.IndexFunc(name[1:], unicode.IsUpper); i >= 0 {
		name = name[:i+1]
	}
	return cmp.Or(map[string]string{
		"CancelCall": "calls:cancel", "GiveBack": "channels:giveback", "SetRetryPolicy": "channels:setretrypolicy",
		"Select": "objects:select", "LockAll": "objects:lockall", "SendAll": "channels:sendall",
	}[path.Base(method)], strings.ToLower(service+"s:"+name))
}

// withReason wraps a gRPC error so that it matches its reason, if it has one.
func withReason(err error) error {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return fmt.Errorf("%w: %w", reason(info.GetReason()), err)
		}
	}
	return err
}

func isTransient(err error) bool {
	r, _ := errors.AsType[reason](err)
	return err != nil && slices.Contains([]reason{"", "NO_LEADER", "STOPPING", "OVERLOADED", "RESTORED", "UNKNOWN_OUTCOME"}, r)
}

// retryHasSameResult is false for the requests that change something without a request ID.
func retryHasSameResult(request any) bool {
	switch request.(type) {
	case *coordv1.RevokeHoldRequest, *coordv1.RevokeSessionRequest, *coordv1.RedriveDeadLetterRequest,
		*coordv1.RemoveJobRequest, *coordv1.PurgeChannelRequest, *coordv1.DeleteObjectsRequest:
		return false
	default:
		return true
	}
}
