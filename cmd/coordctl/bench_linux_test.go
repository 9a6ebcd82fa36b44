package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// benchLocks returns the names of the locks that coordctl bench uses now.
func benchLocks(t *testing.T, target string) (names []string) {
	t.Helper()
	var out, errs bytes.Buffer
	args := []string{"--endpoints", target, "--timeout", "60", "get", "locks", "coordctl-bench/*", "-o", "json"}
	if code := execute(t.Context(), args, nil, &out, &errs, nil); code != 0 {
		t.Fatalf("exit code %d: %s", code, &errs)
	}
	var list struct {
		Objects []struct{ Name string }
	}
	if err := json.Unmarshal(out.Bytes(), &list); err != nil {
		t.Fatalf("%v: %s", err, &out)
	}
	for _, o := range list.Objects {
		names = append(names, o.Name)
	}
	return names
}

// Ctrl-C ends the load early. coordctl prints the result and leaves nothing behind.
func TestBenchInterrupted(t *testing.T) {
	target := newCluster(t).Target()
	screen, tty := openTerminal(t)
	cmd := coordctl(target, "bench", "--duration", "1h")
	screen.run(t, tty, cmd)
	screen.until(t, " of 1h, ")
	if _, err := io.WriteString(screen, "\x03"); err != nil {
		t.Fatal(err)
	}
	screen.until(t, "")
	if err := cmd.Wait(); !wasInterrupted(cmd) {
		t.Errorf("coordctl: %v", err)
	}
	_, result, _ := strings.Cut(screen.seen.String(), "\r\x1b[K")
	if !strings.HasPrefix(result, "LOAD ") || !strings.Contains(result, "COMMITTED PAIRS") {
		t.Errorf("the terminal shows at the end %q", result)
	}
	if names := benchLocks(t, target); len(names) > 0 {
		t.Errorf("the locks %q are left", names)
	}
}

// If a call gets no answer, a second Ctrl-C exits immediately. Here another client keeps the lock.
func TestBenchInterruptedTwice(t *testing.T) {
	cluster := newCluster(t)
	screen, tty := openTerminal(t)
	cmd := coordctl(cluster.Target(), "bench", "--duration", "1h", "--one-lock")
	screen.run(t, tty, cmd)
	screen.until(t, " of 1h, ")
	var names []string
	testenv.Eventually(t, func() error { // the lock exists only while a goroutine holds it or waits for it
		if names = benchLocks(t, cluster.Target()); len(names) != 1 {
			return fmt.Errorf("the locks are %q, want one", names)
		}
		return nil
	})
	if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex(names[0]).LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"press Ctrl-C to exit now", ""} {
		if _, err := io.WriteString(screen, "\x03"); err != nil {
			t.Fatal(err)
		}
		screen.until(t, text)
	}
	_ = cmd.Wait() // the state says how it ended
	if !wasInterrupted(cmd) {
		t.Errorf("coordctl ended with %v", cmd.ProcessState)
	}
}
