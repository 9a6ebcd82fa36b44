package etcderr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestEveryErrorInEtcdsSourceHasOneClass(t *testing.T) {
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-find", "-f", "{{.Dir}}", "go.etcd.io/etcd/api/v3/v3rpc/rpctypes").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "error.go"))
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]int{}
	for _, errs := range classes() {
		for _, err := range errs {
			listed[rpctypes.ErrorDesc(err)]++
		}
	}
	defined := regexp.MustCompile(`codes\.\w+, "(.*)"`).FindAllStringSubmatch(string(source), -1)
	if len(defined) < 60 {
		t.Fatalf("found only %d errors in etcd's source", len(defined))
	}
	for _, match := range defined {
		if n := listed[match[1]]; n != 1 {
			t.Errorf("%q is listed %d times, want once", match[1], n)
		}
	}
}

func TestClassify(t *testing.T) {
	for want, errs := range map[Class][]error{
		Retryable: {
			rpctypes.ErrNoLeader, rpctypes.ErrGRPCNoLeader, rpctypes.ErrGRPCNotSupportedForLearner,
			status.Error(codes.Unknown, "etcdserver: too many requests"), status.Error(codes.Unknown, "raft proposal dropped"),
		},
		Permanent: {
			rpctypes.ErrRequestTooLarge, rpctypes.ErrPermissionDenied, status.Error(codes.Unimplemented, "unknown service"),
			status.Error(codes.ResourceExhausted, "grpc: received message larger than max (3 vs. 2)"),
		},
		Unknown: {
			rpctypes.ErrNoSpace, rpctypes.ErrTimeout, context.DeadlineExceeded, context.Canceled, errors.New("anything else"),
			status.Error(codes.Unavailable, "error reading from server: EOF"), status.Error(codes.InvalidArgument, "etcdserver: a future error"),
		},
	} {
		for _, err := range errs {
			if got, wrapped := Classify(err), Classify(fmt.Errorf("append: %w", err)); got != want || wrapped != want {
				t.Errorf("%v: got class %d, and %d when wrapped; want %d", err, got, wrapped, want)
			}
		}
	}
}
