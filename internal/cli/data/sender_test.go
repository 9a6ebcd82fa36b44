package data

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
)

// A sendTest runs send --lines in virtual time.
type sendTest struct {
	*testing.T
	cluster *coordtest.Cluster
	sending *client.Client
	jobs    *client.Chan[[]byte]
	stderr  strings.Builder
	done    chan error
}

func startSend(t *testing.T, stdin io.Reader, capacity int, wait time.Duration) *sendTest {
	t.Helper()
	cluster := coordtest.New(t)
	st := &sendTest{T: t, cluster: cluster, sending: cluster.Dial(client.WithTTL(time.Minute)), done: make(chan error, 1)}
	st.jobs = client.NewChan[[]byte](cluster.Dial(), "jobs", capacity, client.WithCodec(client.Raw()))
	flags := &sendFlags{waitFlags: waitFlags{wait: app.Duration(wait)}, lines: true, capacity: capacity, codec: "raw"}
	s := &sender{App: &app.App{Stdin: stdin, Stderr: &st.stderr}, sendFlags: flags, name: "jobs", action: "send jobs"}
	go func() { st.done <- s.withPosition(s.run(t.Context(), st.sending, nil)) }()
	return st
}

func (t *sendTest) receive(lines ...string) {
	t.Helper()
	for _, want := range lines {
		if got, _ := t.jobs.Recv(); string(got) != want {
			t.Fatalf("received %.20q, want %.20q", got, want)
		}
	}
}

// wantExit waits for the sender, checks its exit code and a part of its message, and checks that the
// given lines are all that is left in the channel.
func (t *sendTest) wantExit(code int, message string, left ...string) {
	t.Helper()
	if err := <-t.done; (err == nil) != (code == 0) || err != nil && (app.AsFailure(err).Code != code || !strings.Contains(err.Error(), message)) {
		t.Errorf("send returned %v, want code %d and %q", err, code, message)
	}
	if n := t.jobs.Len(); n != len(left) {
		t.Fatalf("the channel has %d elements, want %d", n, len(left))
	}
	t.receive(left...)
	synctest.Wait()
}

func TestSendStopsAtBadInput(t *testing.T) {
	longest := strings.Repeat("x", core.MaxElement)
	for name, test := range map[string]struct {
		rest io.Reader
		code int
	}{
		"one byte too long": {strings.NewReader(longest + "x\nc\n"), app.ExitRefused},
		"much too long":     {strings.NewReader(longest + longest + "\nc\n"), app.ExitRefused},
		"read error":        {io.MultiReader(strings.NewReader("half a li"), iotest.ErrReader(errors.New("broken"))), app.ExitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSend(t, io.MultiReader(strings.NewReader("a\n"+longest+"\r\nb\n"), test.rest), 9, 0)
				s.wantExit(test.code, "resume at line 4 (tail -n +4)", "a", longest, "b")
			})
		})
	}
}

// Neither a line nor an error waits for more input.
func TestSendFromSlowPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer w.Close()
		s := startSend(t, r, 9, time.Second)
		fmt.Fprint(w, "a\nb\nc")
		s.receive("a", "b")
		time.Sleep(time.Minute) // -w does not apply to the input
		fmt.Fprint(w, "d\n")
		s.receive("cd")
		s.jobs.Close()
		fmt.Fprint(w, "e\nf\n")
		s.wantExit(app.ExitRefused, "(3 already sent)")
	})
}

// Both -w and the waiting notice apply to one line, not to a batch.
func TestSendToSlowReceiver(t *testing.T) {
	for _, pause := range []time.Duration{70 * time.Millisecond, 900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			lines := strings.Split("abcdefghijklmnopqrstuvwxyz0123456789", "")
			s := startSend(t, strings.NewReader(strings.Join(lines, "\n")), 2, 2*time.Second)
			for _, line := range lines[:30] {
				time.Sleep(pause)
				s.receive(line)
			}
			stopped := time.Now()
			s.wantExit(app.ExitTimeout, "gave up after 2s: the channel has 2 of 2 elements (32 already sent)", lines[30:32]...)
			if waited := time.Since(stopped); waited < 2*time.Second || waited > 3*time.Second {
				t.Errorf("send gave up after %v", waited)
			}
			if log := s.stderr.String(); strings.Count(log, "waiting") != 1 {
				t.Errorf("want one notice, got:\n%s", log)
			}
		})
	}
}

func TestSendOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		s := startSend(t, r, 9, 0)
		s.cluster.Pause(s.sending)
		fmt.Fprint(w, "a\nb\nc\nd")
		_ = w.Close()
		time.Sleep(20 * time.Second)
		s.cluster.Resume(s.sending)
		s.wantExit(0, "", "a", "b", "c", "d")
		if log := s.stderr.String(); !strings.Contains(log, "waiting: no response from the cluster") {
			t.Errorf("the outage was not reported: %q", log)
		}
	})
}

func TestSendReportsLinesInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer w.Close()
		s := startSend(t, r, 9, time.Second)
		fmt.Fprint(w, "a\nb\n")
		time.Sleep(time.Second)
		s.cluster.Pause(s.sending)
		fmt.Fprint(w, "c\nd\ne\n")
		s.wantExit(app.ExitUnknown, "acceptable, resume at line 3", "a", "b")
	})
	s := &sender{sendFlags: &sendFlags{lines: true}, sent: 2, unknown: 3}
	if err := s.withPosition(new(app.Failure)); !strings.Contains(err.Error(), "lines 3 to 5 may have been sent") {
		t.Errorf("the message is %q", err)
	}
}
