// Package demotest runs an example with all its processes, as a user would, on a coordtest cluster.
package demotest

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

// env is set if the test binary shall run the example instead of the tests.
const env = "STAGE_PLAY"

// ttl replaces the short leases of the examples, which a stall of the machine would end.
const ttl = "10s"

// Main is for TestMain. In a process that Run has started it runs main, otherwise the tests.
func Main(m *testing.M, main func()) {
	if os.Getenv(env) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Run runs the example and returns its output. The test fails if the example does.
func Run(t *testing.T, args ...string) string {
	t.Helper()
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Env = append(os.Environ(), env+"=yes", demo.EnvTTL+"="+ttl, "COORD_ENDPOINTS="+coordtest.New(t, engine.FromEnv(t)).Target())
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Minute
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		t.Fatalf("%v\n%s\n%s", err, out, &stderr)
	}
	return string(out)
}
