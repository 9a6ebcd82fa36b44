package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/testenv"
)

// TestSnapshot runs the scripts about backups. Each has three clusters, whose endpoints are $OLD, $NEW
// and $OTHER.
func TestSnapshot(t *testing.T) {
	testenv.System(t)
	commands := scriptCommands()
	// flip FILE X... damages the byte that stands as many bytes before the end as the second argument
	// is long.
	commands["flip"] = func(ts *testscript.TestScript, _ bool, args []string) {
		b := []byte(ts.ReadFile(args[0]))
		b[len(b)-len(args[1])] ^= 1
		ts.Check(os.WriteFile(ts.MkAbs(args[0]), b, 0o600))
	}
	// cut FILE removes the last byte.
	commands["cut"] = func(ts *testscript.TestScript, _ bool, args []string) {
		b := bytes.Clone([]byte(ts.ReadFile(args[0])))
		ts.Check(os.WriteFile(ts.MkAbs(args[0]), b[:len(b)-1], 0o600))
	}
	testscript.Run(t, testscript.Params{
		Dir:  "testdata/snapshot",
		Cmds: commands,
		Setup: func(env *testscript.Env) error {
			env.Setenv(envPatient, "yes")
			for _, name := range []string{"OLD", "NEW", "OTHER"} {
				env.Setenv(name, newCluster(t).Target())
			}
			return setup(env.Getenv("OLD"))(env)
		},
	})
}

// If the endpoints belong to several clusters, no backup is saved or restored.
func TestSnapshotOfSeveralClusters(t *testing.T) {
	full := newCluster(t)
	file := filepath.Join(t.TempDir(), "backup")
	if out, err := coordctl(full.Target(), "snapshot", "save", file).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	a, _ := clitest.StartSingleNode(t, "aaa")
	b, _ := clitest.StartSingleNode(t, "bbb")
	for _, args := range [][]string{{"snapshot", "save", file + "2"}, {"snapshot", "restore", file}} {
		out, err := coordctl(a+","+b, args...).CombinedOutput()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != app.ExitRefused || !bytes.Contains(out, []byte("belong to 2 clusters")) {
			t.Errorf("%s: %v, %s", args[1], err, out)
		}
	}
}

// Without a leader, the failure to save a backup says how to make one from a data directory. It is
// shown although another endpoint refuses connections.
func TestSaveWithoutLeader(t *testing.T) {
	refuse := func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
		e := rpcerror.New("SaveSnapshot", "no leader is known at this node", "try again, or use another node")
		st, err := status.New(codes.Unavailable, e.Error()).
			WithDetails(&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "NO_LEADER", Metadata: e.Metadata()})
		if err != nil {
			return err
		}
		return st.Err()
	}
	addr := clitest.Serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, coordv1.UnimplementedClusterServiceServer{})
	}, grpc.StreamInterceptor(refuse))
	out, err := coordctl(addr+",127.0.0.1:1", "snapshot", "save", filepath.Join(t.TempDir(), "backup")).CombinedOutput()
	if err == nil || !regexp.MustCompile(`backup: no leader at \S+: no leader is known at this node, .* with coordd snapshot\n$`).Match(out) {
		t.Errorf("%v, %s", err, out)
	}
}
