package clitest

import (
	"os"
	"os/exec"
	"testing"

	"coordd.dev/internal/testenv"
)

// NewPIDNamespace returns the start of a command line that runs the rest in a new process namespace, as
// a container does.
func NewPIDNamespace(t *testing.T) []string {
	t.Helper()
	testenv.Needs(t, "unshare")
	container := []string{"unshare", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Getuid() != 0 {
		container = append(container, "--map-root-user")
	}
	if out, err := exec.Command(container[0], append(container[1:], "true")...).CombinedOutput(); err != nil {
		testenv.Missing(t, "this machine has no process namespaces: %s", out)
	}
	return container
}
