package testenv_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

// A recorder keeps a fatal message instead of failing the test.
type recorder struct {
	testing.TB
	message string
}

func (r *recorder) Fatalf(format string, args ...any) { r.Fatal(fmt.Sprintf(format, args...)) }

func (r *recorder) Fatal(args ...any) {
	r.message = fmt.Sprint(args...)
	runtime.Goexit()
}

func wantFatal(t *testing.T, want string, f func(testing.TB)) {
	t.Helper()
	r := &recorder{TB: t}
	var running sync.WaitGroup
	running.Go(func() { f(r) })
	if running.Wait(); !strings.Contains(r.message, want) {
		t.Errorf("the failure is %q, want %q", r.message, want)
	}
}

func TestMust(t *testing.T) {
	testenv.Must(t, nil, nil)
	wantFatal(t, "second", func(t testing.TB) { testenv.Must(t, nil, errors.New("second")) })
}

func TestLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testenv.Log
		start := time.Now()
		time.AfterFunc(time.Second, func() { fmt.Fprint(&log, "rea") })
		time.AfterFunc(2*time.Second, func() { fmt.Fprint(&log, "dy") })
		if log.Await(t, "ready"); time.Since(start) != 2*time.Second {
			t.Errorf("Await returned after %v, want 2s", time.Since(start))
		}
		wantFatal(t, "ready", func(t testing.TB) { log.Await(t, "stopped") })
	})
}

func TestProcess(t *testing.T) {
	testenv.Needs(t, "cat", "echo", "sleep")
	p := testenv.Start(t, exec.Command("cat"))
	p.Send("token 7\nworking\ndone")
	if token, skipped := p.Expect("token "), p.Await("done"); token != "7" || !slices.Equal(skipped, []string{"working"}) {
		t.Errorf("Expect returned %q, and Await returned %q", token, skipped)
	}
	testenv.Must(t, p.Close())
	wantFatal(t, `printed "no"`, func(t testing.TB) { testenv.Start(t, exec.Command("echo", "no")).Expect("yes") })
	wantFatal(t, "no more output", func(t testing.TB) { testenv.Start(t, exec.Command("echo", "no")).Await("yes") })

	t.Run("abandoned", func(t *testing.T) { p = testenv.Start(t, exec.Command("sleep", "3600")) })
	if p.Cmd.ProcessState == nil {
		t.Error("the process outlived its test")
	}
}

func TestRelay(t *testing.T) {
	testenv.System(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer listener.Close()
	relay := testenv.StartRelay(t, listener.Addr().String())
	// transfer sends data over a new connection, calls end, and returns what the server has received.
	transfer := func(data string, end func(client net.Conn)) string {
		client, err := net.Dial("tcp", relay.Addr)
		testenv.Must(t, err)
		testenv.Must(t, client.SetDeadline(time.Now().Add(testenv.Patience)))
		defer client.Close()
		server, err := listener.Accept()
		testenv.Must(t, err)
		testenv.Must(t, server.SetDeadline(time.Now().Add(testenv.Patience)))
		defer server.Close()
		_, err = io.WriteString(client, data)
		testenv.Must(t, err)
		end(client)
		received, err := io.ReadAll(server)
		testenv.Must(t, err)
		return string(received)
	}
	if got := transfer("hello", func(client net.Conn) { _ = client.Close() }); got != "hello" {
		t.Errorf("the server received %q, want hello", got)
	}
	relay.Partition()
	// This exceeds the socket buffers, so the relay has read most of it by the time the write returns.
	if got := transfer(strings.Repeat("x", 32<<20), func(net.Conn) { relay.Disconnect() }); got != "" {
		t.Errorf("%d bytes crossed the partition", len(got))
	}
}
