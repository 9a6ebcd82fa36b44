package admin

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
)

// A debugNode sends a file whose name would lead out of the archive.
type debugNode struct{ clusterNode }

func (n *debugNode) CollectDebug(_ *coordv1.CollectDebugRequest, ss grpc.ServerStreamingServer[coordv1.CollectDebugResponse]) error {
	for _, part := range []string{"one ", "two"} {
		if err := ss.Send(&coordv1.CollectDebugResponse{File: "../../etc/passwd", Data: []byte(part)}); err != nil {
			return err
		}
	}
	return ss.Send(&coordv1.CollectDebugResponse{File: "log.txt"})
}

// The archive is written although one node fails and another one is down. All of its files
// are below one folder, whatever the nodes send.
func TestDebug(t *testing.T) {
	members := []*coordv1.Member{{Id: "id1"}, {Id: "id2"}, {Id: "id3", Name: "n3", ClientAddress: clitest.UnusedAddress(t)}}
	status := func(id, name string) clusterNode {
		return clusterNode{status: &coordv1.StatusResponse{ClusterId: "aaa", NodeId: id, NodeName: name, Members: members, Version: "v1"}}
	}
	present, failing := &debugNode{status("id1", "n/1")}, status("id2", "n2")
	endpoints := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, present) }) + "," +
		clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, &failing) })
	file := filepath.Join(t.TempDir(), "fault.tar.gz")
	debug := func() (code int, out string) {
		var text bytes.Buffer
		code = execute(t.Context(), []string{"--endpoints", endpoints, "--timeout", "60", "debug", file}, nil, &text, &text, nil)
		return code, text.String()
	}
	code, out := debug()
	if code != 0 || !strings.Contains(out, "complete data from 1 of 3 nodes") || !strings.Contains(out, "n2: method CollectDebug not implemented") {
		t.Fatalf("exit code %d: %s", code, out)
	}
	files := readArchive(t, file)
	if got := files["fault/n_1/_.._etc_passwd"]; got != "one two" {
		t.Errorf("the files are %v", files)
	}
	if !strings.Contains(files["fault/coordctl.json"], "connection refused") || !strings.Contains(files["fault/README.txt"], "hashes such as") {
		t.Errorf("coordctl's own files are %s%s", files["fault/coordctl.json"], files["fault/README.txt"])
	}
	if code, out := debug(); code != app.ExitFailed || !strings.Contains(out, "the file already exists; choose another name") {
		t.Errorf("the second time: exit code %d: %s", code, out)
	}
}

func readArchive(t *testing.T, name string) map[string]string {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		data, readErr := io.ReadAll(r)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		files[h.Name] = string(data)
	}
}
