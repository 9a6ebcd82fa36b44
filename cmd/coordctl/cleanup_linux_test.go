package main

import (
	"testing"
	"time"

	"coordd.dev/client"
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

func TestDeletingABacklogAsksOnATerminal(t *testing.T) {
	cluster := newCluster(t)
	mail := client.NewChan[string](cluster.Dial(client.WithTTL(time.Hour)), "mail", 9)
	mail.Send("first")
	for _, c := range []struct {
		preview, keys string
		sendMore      bool // while the prompt is open
		code, left    int
	}{
		{"its 1 element", "\n", false, app.ExitFailed, 1},
		{"its 1 element", "y\n", true, app.ExitHeld, 2},
		{"its 2 elements", "y\n", false, 0, 0},
	} {
		screen, tty := openTerminal(t)
		cmd := coordctl(cluster.Target(), "delete", "channel", "mail")
		screen.run(t, tty, cmd)
		screen.until(t, c.preview)
		if c.sendMore {
			mail.Send("second")
		}
		if _, err := screen.WriteString(c.keys); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != c.code || mail.Len() != c.left {
			t.Errorf("after %q: %v and %d elements, want exit code %d and %d elements", c.keys, err, mail.Len(), c.code, c.left)
		}
	}
}
