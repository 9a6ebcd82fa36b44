package app

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/testenv"
)

func TestRejectionFileGoesByTheReason(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	quota, err := status.New(codes.ResourceExhausted, "1 of 1 waits").WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "LIMIT"})
	testenv.Must(t, err)
	for _, tt := range []struct {
		failure  error
		reported bool
	}{
		{SessionError("send", fmt.Errorf("%w: 1 of 1 channels", client.ErrLimit)), true},
		{CallError("lock", "n1", quota.Err()), true},
		{SessionError("send", errors.New("the cluster is low on memory")), false},
		{&Failure{Reason: "the cluster is low on memory"}, false},
	} {
		file, f := NewRejectionFile(), AsFailure(tt.failure)
		(&App{Environ: []string{file.Env()}}).reportRejection(f)
		got := file.Take()
		if errors.Is(got, client.ErrLimit) != tt.reported || got != nil && got.Error() != f.Reason {
			t.Errorf("%v is reported as %v", f, got)
		}
	}
}
