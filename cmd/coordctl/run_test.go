package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// The most important promise: when another client gets the lock, the command has ended, even if it
// ignores TERM and coordctl cannot reach the cluster.
//
// coordctl has about a tenth of the lease for that. If the machine stalls for longer, the attempt
// proves nothing. The test therefore tries again with twice the lease. A real fault fails each time.
func TestCommandEndsBeforeOthersGetTheLock(t *testing.T) {
	cluster := newCluster(t)
	var errs []error
	for _, ttl := range []string{"3s", "6s", "12s", "24s"} {
		err := runAndLose(t, cluster, "lost/"+ttl, ttl)
		if err == nil {
			return
		}
		errs = append(errs, err)
	}
	t.Error(errors.Join(errs...))
}

// runAndLose runs a command under a lock for which another client waits, and cuts the connection of
// coordctl. It returns an error if the other client gets the lock before the command has ended.
func runAndLose(t *testing.T, cluster *coordtest.Cluster, name, ttl string) error {
	t.Helper()
	relay := testenv.StartRelay(t, cluster.Target())
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	cmd := coordctl(relay.Addr, "lock", "--ttl", ttl, name, "--", "sh", "-c",
		`trap 'echo asked' TERM; echo ready; while :; do sleep 0.01; done`)
	cmd.Stdout = w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	_ = w.Close()
	out := bufio.NewReader(r)
	if line, err := out.ReadString('\n'); line != "ready\n" {
		return fmt.Errorf("the command printed %q: %w", line, err)
	}

	rival := cluster.Dial(client.WithTTL(time.Hour))
	granted := make(chan error, 1)
	go func() {
		_, err := rival.Mutex(name).LockContext(t.Context())
		granted <- err
	}()
	if err := awaitWaiter(t, rival, name, granted); err != nil {
		return err
	}
	relay.Partition()

	gone := make(chan string, 1)
	go func() {
		rest, _ := io.ReadAll(out) // ends when no process has the pipe open
		gone <- string(rest)
	}()
	if err := <-granted; err != nil {
		t.Fatal(err)
	}
	select {
	case rest := <-gone:
		gone <- rest
	default:
		err = errors.New("another client has the lock, and the command still runs")
	}
	late := time.AfterFunc(testenv.Patience, func() { _ = cmd.Process.Kill() })
	defer late.Stop()
	if rest := <-gone; rest != "asked\n" {
		err = errors.Join(err, fmt.Errorf("the command printed %q, so it was killed without TERM", rest))
	}
	if werr := cmd.Wait(); cmd.ProcessState.ExitCode() != app.ExitLost {
		t.Errorf("coordctl: %v", werr) // an error also on a slow machine
	}
	return err
}

// awaitWaiter waits until a client waits for the lock. If the lock is granted to it before, the holder
// has lost it too early.
func awaitWaiter(t *testing.T, c *client.Client, name string, granted <-chan error) error {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		d, err := c.Describe(t.Context(), client.KindLock, name)
		if err != nil {
			return err
		}
		if d.Waiting == 1 {
			return nil
		}
		select {
		case err := <-granted:
			return errors.Join(errors.New("granted before the cut"), err)
		case <-tick.C:
		}
	}
}
