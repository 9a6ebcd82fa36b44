package main

import (
	"bufio"
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
)

// A nodeWithoutLeader answers, but knows no leader.
type nodeWithoutLeader struct {
	coordv1.UnimplementedClusterServiceServer
}

func (nodeWithoutLeader) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "c", NodeId: "n1"}, nil
}

// If nodes answer but none leads, coordctl waits for as long as -w says. It then reports that nobody
// leads, and does not claim that somebody holds the lock.
func TestLockReportsMissingLeader(t *testing.T) {
	addr := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, nodeWithoutLeader{}) })
	want := "coordctl: no leader at " + addr + ": no leader known; could not determine whether anyone holds deploy; try again\n"
	for _, wait := range []string{"1100ms", "5s", "25s"} { // the node may answer too late on a busy machine
		var out, errs strings.Builder
		args := []string{"--endpoints", addr, "lock", "-w", wait, "deploy", "--", "true"}
		code := execute(t.Context(), args, strings.NewReader(""), &out, &errs, nil)
		got := slowClusterMessages.ReplaceAllString(errs.String(), "")
		if code == app.ExitCoordctl && got == want {
			return
		}
		t.Logf("with -w %s: exit code %d, %q, want %q", wait, code, got, want)
	}
	t.Error("coordctl does not report the missing leader")
}

// coordctl waits for a lock while a restored cluster does not open sessions yet.
func TestLockWaitsForRestoredCluster(t *testing.T) {
	t.Parallel() // it mostly waits
	old, restored := newCluster(t), newCluster(t)
	old.Dial(client.WithTTL(time.Hour))
	file := filepath.Join(t.TempDir(), "backup")
	for _, cmd := range []*exec.Cmd{
		coordctl(old.Target(), "snapshot", "save", file), coordctl(restored.Target(), "snapshot", "restore", file),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	cmd := exec.Command("coordctl", "--endpoints", restored.Target(), "lock", "deploy", "--", "true")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	var seen []string
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "coordctl: waiting for deploy: ") && strings.Contains(lines.Text(), "restored") {
			return
		}
		seen = append(seen, lines.Text())
	}
	t.Errorf("coordctl gives up: %q", seen)
}

// In flock(1), --timeout is what is called -w here. A user who gives it gets a hint during the wait.
func TestTimeoutHint(t *testing.T) {
	cluster := newCluster(t)
	c := cluster.Dial(client.WithTTL(time.Hour))
	hold, err := c.Mutex("busy").LockContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("coordctl", "--endpoints", cluster.Target(), "lock", "--timeout", "1m", "--ttl", "1h", "busy", "--", "true")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(stderr)
	message, err := lines.ReadString('\n')
	if strings.HasPrefix(message, "coordctl: no response from ") { // the session took more than a second
		message, err = lines.ReadString('\n')
	}
	if want := "; --timeout 1m only limits how long the cluster may take to respond (to stop waiting after 1m, use -w 1m)\n"; err != nil || !strings.HasSuffix(message, want) {
		t.Errorf("the message is %q, %v", message, err)
	}
	if err := hold.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
