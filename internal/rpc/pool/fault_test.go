package pool

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/rpc/rpcerror"
)

// If gRPC ends one stream for a reason of its own, the connection stays open for the others.
func TestLinkAndStreamFaults(t *testing.T) {
	for code, want := range map[codes.Code]bool{
		codes.Unavailable:       true,
		codes.DeadlineExceeded:  true,
		codes.Canceled:          true, // the link was closed
		codes.Unknown:           true,
		codes.Unimplemented:     true,
		codes.Internal:          false, // cannot be encoded
		codes.ResourceExhausted: false, // too large
		codes.InvalidArgument:   false,
	} {
		r := rpcerror.Decode(status.Error(code, "x"))
		if isLinkFault(r) != want || isStreamFault(r) == want {
			t.Errorf("%v: link fault %v, stream fault %v", code, isLinkFault(r), isStreamFault(r))
		}
	}
	if r := rpcerror.Decode(io.EOF); !isLinkFault(r) {
		t.Error("the end of a stream without a reason is not a link fault")
	}
	if !isLinkFault(rpcerror.Decode(errors.New("connection reset"))) {
		t.Error("an error of the network is not a link fault")
	}
}
