package client_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/rpcerror"
)

// A new session fails at once. One that was open tries again, and logs why once a minute.
func TestQuotaOfSessionsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := must(status.New(codes.ResourceExhausted, "1 of 1 sessions").WithDetails(
			&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "LIMIT", Metadata: map[string]string{"resource": "sessions"}}))(t).Err()
		var attaches atomic.Int64
		var log logBook
		cut := make(chan error)
		node := &scripted{
			stream: func(*coordv1.Attach, coordv1.SessionService_AttachServer) error { return <-cut },
			attach: func() error {
				if attaches.Add(1) > 1 {
					return refusal
				}
				return nil
			},
		}
		c, began := node.dial(t, log.option()), time.Now()
		wantErr(t, errOf(c.NewSession(t.Context())), client.ErrLimit, client.ErrUnavailable)
		wantAfter(t, began, 0)
		synctest.Wait()
		wantEqual(t, "warnings", len(log.find("1 of 1 sessions")), 0)

		close(cut)
		wantErr(t, errOf(c.Mutex("m").LockContext(within(t, 90*time.Second))), client.ErrLimit)
		wantEqual(t, "warnings", len(log.find("1 of 1 sessions")), 2)
	})
}
