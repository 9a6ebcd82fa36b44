package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

// startWatch starts a command in a process of its own, and returns its output after the first line.
func startWatch(t *testing.T, target string, args ...string) (*exec.Cmd, *bufio.Reader, io.Closer) {
	t.Helper()
	cmd := coordctl(target, args...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs bytes.Buffer
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	r := bufio.NewReader(out)
	if _, err := r.ReadString('\n'); err != nil {
		t.Fatalf("there is no output: %v\n%s", err, &errs)
	}
	return cmd, r, out
}

func TestWatchInterrupted(t *testing.T) {
	target := newCluster(t).Target()
	for _, args := range [][]string{{"get", "locks", "-w"}, {"describe", "lock", "nothing", "-w"}, {"explain", "lock", "nothing", "-w"}} {
		cmd, out, _ := startWatch(t, target, args...)
		if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, out)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != app.ExitSignal+int(syscall.SIGINT) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

// A watch ends when nobody reads its output any more, even if nothing changes.
func TestWatchEndsWhenReaderIsGone(t *testing.T) {
	cmd, _, out := startWatch(t, newCluster(t).Target(), "get", "locks", "-w")
	_ = out.Close()
	err := cmd.Wait()
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != app.ExitSignal+int(syscall.SIGPIPE) {
		t.Errorf("%v", err)
	}
}

// A watch continues after a change of leader, and shows each change once.
func TestWatchSurvivesLeaderChange(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.NewCluster(t, 3, engine.FromEnv(t))
	mu := cluster.Dial(client.WithTTL(time.Hour)).Mutex("watched")
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithTimeout(t.Context(), testenv.Patience)
	defer stop()
	lockOnce := func() {
		hold, err := mu.LockContext(ctx)
		if err == nil {
			err = hold.Unlock(ctx)
		}
		if err != nil {
			t.Error(err)
		}
	}
	lockOnce()
	r, w := io.Pipe()
	defer r.Close()
	var errs bytes.Buffer
	watching.Go(func() {
		code := execute(ctx, []string{"--endpoints", cluster.Target(), "--timeout", "60", "get", "lock", "watched", "-w", "-o", "json"}, nil, w, &errs, nil)
		_ = w.CloseWithError(fmt.Errorf("coordctl ended: %d: %s", code, &errs))
	})
	lines := bufio.NewReader(r)
	next := func() (v struct{ Type, Revision string }) {
		line, err := lines.ReadString('\n')
		if err == nil {
			err = json.Unmarshal([]byte(line), &v)
		}
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	if v := next(); v.Type != "present" {
		t.Fatalf("the first line is %+v", v)
	}
	var got []string
	for range 3 {
		lockOnce()
		for range 2 {
			v := next()
			got = append(got, v.Type+" "+v.Revision)
		}
		cluster.KillLeader().Restart()
	}
	if s := strings.Join(got, ", "); s != "granted 3, ended 4, granted 5, ended 6, granted 7, ended 8" {
		t.Error(s)
	}
}

// If a node accepts the connection but does not answer, the watch goes on to the next node. Each node
// gets half of --timeout.
func TestWatchSkipsSilentNode(t *testing.T) {
	t.Parallel() // it mostly waits
	cluster := newCluster(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithTimeout(t.Context(), testenv.Patience)
	defer stop()
	r, w := io.Pipe()
	defer r.Close()
	watching.Go(func() {
		var errs bytes.Buffer
		code := execute(ctx, []string{"--endpoints", silent.Addr().String() + "," + cluster.Target(), "--timeout", "20", "get", "locks", "-w", "-o", "json"}, nil, w, &errs, nil)
		_ = w.CloseWithError(fmt.Errorf("coordctl ended: %d: %s", code, &errs))
	})
	if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("watched").LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(r).ReadString('\n'); err != nil {
		t.Errorf("%q: %v", line, err)
	}
}
