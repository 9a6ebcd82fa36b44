package inspect

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/server/apierror"
)

// A jobNode gives the answers that the scripts in cmd/coordctl/testdata cannot get from their cluster.
type jobNode struct {
	coordv1.UnimplementedUsageServiceServer
	removal coordv1.Reason // why RemoveJob fails
	lists   atomic.Int32
}

func refusal(r coordv1.Reason) error { return apierror.New(r, "call", "refused", "", nil) }

func (n *jobNode) RemoveJob(context.Context, *coordv1.RemoveJobRequest) (*coordv1.RemoveJobResponse, error) {
	return nil, refusal(n.removal)
}

// ListJobs returns two pages without payloads, and loses its leader between them.
func (n *jobNode) ListJobs(_ context.Context, req *coordv1.ListJobsRequest) (*coordv1.ListJobsResponse, error) {
	if n.lists.Add(1) == 2 {
		return nil, refusal(coordv1.Reason_REASON_NO_LEADER)
	}
	if req.GetPageToken() == "" {
		return &coordv1.ListJobsResponse{Jobs: []*coordv1.Job{{Id: "1-1", Size: 7}}, NextPageToken: "next"}, nil
	}
	return &coordv1.ListJobsResponse{Jobs: []*coordv1.Job{{Id: "1-2", Size: 8}}}, nil
}

func runJob(t *testing.T, args string, nodes ...coordv1.UsageServiceServer) (code int, stdout, stderr string) {
	t.Helper()
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterUsageServiceServer(s, n) }))
	}
	var out, errs strings.Builder
	code = execute(t.Context(), strings.Fields("--timeout 60 --endpoints "+strings.Join(endpoints, ",")+" job "+args), nil, &out, &errs, nil)
	return code, out.String(), errs.String()
}

func TestJobListWithoutPayloadsAcrossALeaderChange(t *testing.T) {
	_, out, errs := runJob(t, "ls mail", &jobNode{})
	wantTexts(t, out+errs, "(hidden, 7 bytes)", "(hidden, 8 bytes)", "requires acquire permission on channel mail")

	_, out, _ = runJob(t, "ls mail -o json", &jobNode{})
	wantTexts(t, out, `"1-1"`, `"1-2"`, `"payloads_hidden": true`, `!"value"`)
	if !json.Valid([]byte(out)) {
		t.Errorf("not JSON: %s", out)
	}
}

func TestJobRemovalWithUnknownOutcome(t *testing.T) {
	for _, nodes := range [][]coordv1.UsageServiceServer{
		{&jobNode{removal: coordv1.Reason_REASON_UNKNOWN_OUTCOME}},
		{&jobNode{removal: coordv1.Reason_REASON_STOPPING}, &jobNode{removal: coordv1.Reason_REASON_NOT_FOUND}},
	} {
		code, out, errs := runJob(t, "rm mail 1-1 1-2", nodes...)
		if code != app.ExitUnknown || out != "job 1-1 may or may not have been removed\n" || !strings.Contains(errs, "1 later job not tried") {
			t.Errorf("exit code %d: %s%s", code, out, errs)
		}
	}
}

func TestJobCommandsOnAnOldNode(t *testing.T) {
	for _, args := range []string{"ls mail", "rm mail 1-1"} {
		code, out, errs := runJob(t, args, coordv1.UnimplementedUsageServiceServer{})
		if code != app.ExitRefused || out != "" || !strings.Contains(errs, app.UpgradeHint) {
			t.Errorf("job %s: exit code %d: %s%s", args, code, out, errs)
		}
	}
}
