package main

import (
	"testing"

	"coordd.dev/internal/cli/app"
)

func TestCleanupAsksOnATerminal(t *testing.T) {
	target := newCluster(t).Target()
	if out, err := coordctl(target, "map", "put", "a/1", "k", "v").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct {
		keys, want string
		code       int // -1 if SIGINT terminates coordctl
	}{{"\n", "nothing was changed", app.ExitFailed}, {"\x03", "", -1}, {"y\n", "deleted 1 map", 0}} {
		screen, tty := openTerminal(t)
		cmd := coordctl(target, "delete", "map", "--prefix", "a/")
		screen.run(t, tty, cmd)
		screen.until(t, "[y/N]")
		if _, err := screen.WriteString(c.keys); err != nil {
			t.Fatal(err)
		}
		screen.until(t, c.want)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != c.code || wasInterrupted(cmd) != (c.code == -1) {
			t.Errorf("after %q: %v, want exit code %d", c.keys, err, c.code)
		}
	}
}
