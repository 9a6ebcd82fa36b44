package quickstart

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var bin = flag.String("bin", "", "directory with coordd and coordctl; without it the test builds them")

// holdScript prints its token and waits for the end of its input. It needs no program from the PATH.
const holdScript = "echo $COORD_FENCING_TOKEN; read line || true"

// A lock stays with its holder when the leader is killed, and the next holder gets a greater token.
func TestLockSurvivesLeader(t *testing.T) {
	coordd, coordctl := program(t, "coordd"), program(t, "coordctl")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	cluster := daemons.NewForTest(t, coordd, 3)
	if err := cluster.Start(ctx); err != nil {
		t.Fatal(err)
	}
	lock := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, coordctl, append([]string{"lock", "--ttl", "10m", "--timeout", "1m"}, args...)...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "COORD_ENDPOINTS=" + cluster.Target()} // none of the user's settings
		return cmd
	}

	first, release := hold(t, lock("demo", "--", "/bin/sh", "-c", holdScript))
	leader, err := cluster.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.Kill(); err != nil {
		t.Fatal(err)
	}
	out, err := lock("-n", "demo", "--", "/bin/sh", "-c", "true").CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 75 || !strings.Contains(string(out), "held for") {
		t.Errorf("a second client got %v: %s; want exit code 75 and the holder", err, out)
	}
	release()

	second, release := hold(t, lock("demo", "--", "/bin/sh", "-c", holdScript))
	release()
	if second <= first {
		t.Errorf("token %d follows token %d", second, first)
	}
}

// hold starts a coordctl that runs holdScript. release closes its input, and fails the test unless the lock
// was held until then.
func hold(t *testing.T, cmd *exec.Cmd) (token uint64, release func()) {
	t.Helper()
	cmd.Stderr = t.Output()
	p := testenv.Start(t, cmd)
	if _, err := fmt.Sscanln(p.Expect(""), &token); err != nil {
		t.Fatalf("read the token: %v", err)
	}
	return token, func() {
		t.Helper()
		if err := p.Close(); err != nil {
			t.Errorf("the holder of token %d ended with %v", token, err)
		}
	}
}

// program returns the path of a command.
func program(t *testing.T, name string) string {
	t.Helper()
	if *bin != "" {
		return filepath.Join(*bin, name)
	}
	return daemons.BuildForTest(t, "coordd.dev/cmd/"+name)
}
