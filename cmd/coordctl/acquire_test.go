package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv/engine"
)

var (
	hostA = client.Holder{
		Session: "000000000000002a", Name: "billing", For: 2 * time.Minute,
		Metadata: map[string]string{"host": "host-a", "pid": "812"},
	}
	nobody = client.Holder{Session: "000000000000002b", For: 30 * time.Millisecond}
)

func newTestRunner(o runOptions) *runner {
	o.verb = "lock"
	if o.claim.name == "" {
		o.claim = claim{kind: kindLock, name: "deploy"}
	}
	if o.conflictCode == 0 {
		o.conflictCode = exitNotAcquired
	}
	return &runner{app: &app{}, runOptions: &o, targets: []string{"127.0.0.1:7600"}}
}

// The user learns who holds the lock. Only then the exit code is 75, or that of -E.
func TestRefusalMessages(t *testing.T) {
	for _, c := range []struct {
		name   string
		o      runOptions
		err    error
		status string
		want   string
		code   int
	}{
		{
			name: "--wait is over", o: runOptions{wait: time.Second}, err: fmt.Errorf("x: %w", errWaitOver),
			status: claim{}.holderText([]client.Holder{hostA}, 3),
			want:   "lock deploy: not acquired within 1s: held for 2m by host-a pid 812 (billing), 3 waiters ahead", code: 75,
		},
		{
			name: "--wait is over, holder unknown", o: runOptions{wait: 90 * time.Second}, err: fmt.Errorf("x: %w", errWaitOver),
			want: "lock deploy: not acquired within 1m30s: the cluster did not say who holds it", code: 75,
		},
		{
			name: "not elected", o: runOptions{wait: time.Minute, claim: claim{kind: kindElection, name: "cron"}},
			err: fmt.Errorf("x: %w", errWaitOver), status: claim{kind: kindElection}.holderText([]client.Holder{hostA}, 1),
			want: "lock cron: not elected within 1m: led for 2m by host-a pid 812 (billing), 1 waiter ahead", code: 75,
		},
		{
			name: "not elected, leader unknown", o: runOptions{wait: time.Minute, claim: claim{kind: kindElection, name: "cron"}},
			err:  fmt.Errorf("x: %w", errWaitOver),
			want: "lock cron: not elected within 1m: the cluster did not say who leads it", code: 75,
		},
		{
			name: "busy", err: &client.BusyError{Holders: []client.Holder{hostA}},
			want: "lock deploy: not acquired: held for 2m by host-a pid 812 (billing)", code: 75,
		},
		{
			name: "busy, wrapped, with -E", o: runOptions{conflictCode: 9},
			err:  fmt.Errorf("try: %w", &client.BusyError{Holders: []client.Holder{nobody, hostA}, Waiting: 1}),
			want: "lock deploy: not acquired: held for 30ms by session 000000000000002b and 1 more, 1 waiter ahead", code: 9,
		},
		{
			name: "invalid", o: runOptions{claim: claim{kind: kindLock, name: "a\x1b[2Jb"}}, err: fmt.Errorf("%w: control character", client.ErrInvalid),
			want: `lock "a\x1b[2Jb": invalid argument: control character`, code: 125,
		},
		{
			name: "mismatch", o: runOptions{claim: claim{kind: kindSemaphore, name: "build", limit: 8}},
			err:  fmt.Errorf("semaphore build: %w", &client.MismatchError{Kind: client.KindSemaphore, Limit: 4, Resizable: true}),
			want: "lock build: existing object differs: its limit is 4; give that limit, or change it with coordctl sem --resize 8 build", code: 125,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newTestRunner(c.o).refusal(c.err, c.status)
			if d := cmp.Diff(c.want, f.Error()); d != "" {
				t.Error(d)
			}
			if f.code != c.code {
				t.Errorf("exit code %d, want %d", f.code, c.code)
			}
		})
	}
}

func TestHolderText(t *testing.T) {
	evil := hostA
	evil.Name = "\x1b[2Jgone"
	for want, got := range map[string]string{
		"led by nobody now, 2 waiters ahead":                                           claim{kind: kindElection}.holderText(nil, 2),
		"held by nobody now":                                                           claim{}.holderText(nil, 0),
		"held by nobody now, 2 waiters ahead":                                          claim{}.holderText(nil, 2),
		"held for 2m by host-a pid 812 (billing)":                                      claim{}.holderText([]client.Holder{hostA}, 0),
		"held for 2m by host-a pid 812 (\uFFFD[2Jgone)":                                claim{}.holderText([]client.Holder{evil}, 0),
		"held for 30ms by session 000000000000002b, 1 waiter ahead":                    claim{}.holderText([]client.Holder{nobody}, 1),
		"the channel is empty":                                                         claim{kind: kindChannel}.holderText(nil, 0),
		"the channel is empty, but 1 element is not acknowledged yet, 2 waiters ahead": claim{kind: kindChannel}.holderText([]client.Holder{nobody}, 2),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// A nodeWithoutLeader answers, but knows no leader.
type nodeWithoutLeader struct {
	coordv1.UnimplementedClusterServiceServer
}

func (nodeWithoutLeader) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "c", NodeId: "n1"}, nil
}

// If nodes answer but none leads, coordctl waits for as long as -w says. It then reports that nobody
// leads, and does not claim that somebody holds the lock.
func TestLockReportsMissingLeader(t *testing.T) {
	addr := serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, nodeWithoutLeader{}) })
	want := "coordctl: no leader at " + addr + ": no leader known; try again: it is unknown whether anyone holds deploy\n"
	for _, wait := range []string{"1100ms", "5s", "25s"} { // the node may answer too late on a busy machine
		var out, errs strings.Builder
		args := []string{"--endpoints", addr, "lock", "-w", wait, "deploy", "--", "true"}
		code := run(t.Context(), args, strings.NewReader(""), &out, &errs, nil)
		got := slowClusterMessages.ReplaceAllString(errs.String(), "")
		if code == exitCoordctl && got == want {
			return
		}
		t.Logf("with -w %s: exit code %d, %q, want %q", wait, code, got, want)
	}
	t.Error("coordctl does not report the missing leader")
}

// A nodeWithoutSessions refuses to open sessions, for a reason.
type nodeWithoutSessions struct {
	reason error
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedSessionServiceServer
}

func (nodeWithoutSessions) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: "c", NodeId: "n1", Leading: true}, nil
}

func (c nodeWithoutSessions) Attach(grpc.BidiStreamingServer[coordv1.AttachRequest, coordv1.AttachResponse]) error {
	return c.reason
}

// coordctl waits for a lock while a new cluster waits for its backup, and when the leader has just
// died.
func TestWaitsForRestoreAndNewLeader(t *testing.T) {
	for want, reason := range map[string]error{
		"the cluster waits for a backup: coordctl snapshot restore FILE": apierror.New(coordv1.Reason_REASON_RESTORED,
			"Attach: the cluster waits for a backup: coordctl snapshot restore FILE", nil, &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}),
		"no leader answers": apierror.New(coordv1.Reason_REASON_NO_LEADER,
			"forward to leader 2a: connection refused; try again", nil),
	} {
		t.Run(want, func(t *testing.T) { testDialIsRetried(t, nodeWithoutSessions{reason: reason}, want) })
	}
}

// testDialIsRetried checks that coordctl dials a node again after the given reason.
func testDialIsRetried(t *testing.T, node nodeWithoutSessions, want string) {
	t.Helper()
	addr := serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, node)
		coordv1.RegisterSessionServiceServer(s, node)
	})
	var err error
	for _, limit := range []time.Duration{time.Second, 10 * time.Second, time.Minute} { // the node may answer too late
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = client.Dial(ctx, addr)
		cancel()
		if worthRetrying(err) && dialReason(err) == want {
			return
		}
	}
	t.Errorf("coordctl gives up: %v", err)
}

// coordctl waits for a lock while a restored cluster does not open sessions yet.
func TestLockWaitsForRestoredCluster(t *testing.T) {
	old, restored := coordtest.New(t, engine.FromEnv(t)), coordtest.New(t, engine.FromEnv(t))
	old.Dial(client.WithTTL(time.Hour))
	file := filepath.Join(t.TempDir(), "backup")
	for _, cmd := range []*exec.Cmd{
		coordctl(old.Target(), "snapshot", "save", file), coordctl(restored.Target(), "snapshot", "restore", file),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	var err error
	for _, limit := range []time.Duration{2 * time.Second, 10 * time.Second, time.Minute} { // the cluster may answer too late
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = client.Dial(ctx, restored.Target())
		cancel()
		if errors.Is(err, client.ErrUnavailable) && worthRetrying(err) {
			return
		}
	}
	t.Errorf("coordctl gives up: %v", err)
}

// If only nodes of other clusters answer, waiting does not help.
func TestDoesNotWaitForOtherClusters(t *testing.T) {
	a, _ := startSingleNode(t, "aaa")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := client.Dial(ctx, a+",127.0.0.1:1", client.WithCluster("bbb"))
	if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "it belongs to cluster aaa, not bbb") || worthRetrying(err) {
		t.Errorf("worthRetrying(%v) = %v", err, worthRetrying(err))
	}
}

// If a signal comes at the same time as the grant or the end of -w, either it ends the run, or the
// command gets it. It is never lost.
func TestSignalDuringGrantIsNotLost(t *testing.T) {
	for range 1000 {
		ctx, cancel := context.WithCancelCause(t.Context())
		r := &runner{signals: make(chan os.Signal, 1)}
		wait := r.cancelOnSignal(ctx, cancel)
		r.signals <- syscall.SIGTERM
		cancel(errWaitOver)
		e := wait()
		if e != nil && e.sig != syscall.SIGTERM {
			t.Fatalf("caught signal %v", e.sig)
		}
		if left := len(r.signals); (e != nil) == (left == 1) {
			t.Fatalf("caught %v, and %d signals are left for the command", e, left)
		}
	}
}

// Without a terminal, coordctl reports a wait once, and a second time when a cluster that did not
// answer says who holds the lock.
func TestProgressNamesHolderOnceKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("deploy").LockContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		c := cluster.Dial(client.WithTTL(time.Hour))
		cluster.Pause(c)
		var stderr bytes.Buffer
		r := newTestRunner(runOptions{})
		r.stderr = &stderr
		p := r.reportProgress(t.Context(), nil, c)
		time.Sleep(10 * quietPeriod)
		cluster.Resume(c)
		time.Sleep(10 * quietPeriod)
		p.stop()
		lines := strings.Split(stderr.String(), "\n")
		if len(lines) != 3 || lines[0] != "coordctl: waiting for deploy: no answer from the cluster" ||
			!strings.HasPrefix(lines[1], "coordctl: waiting for deploy: held ") {
			t.Errorf("stderr is\n%s", &stderr)
		}
	})
}

// If the cluster does not answer, coordctl gives up at most a second after -w, whatever --timeout is.
func TestWaitLimitIsKeptWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 1)
		c := cluster.Dial(client.WithTTL(time.Hour))
		cluster.Pause(c)
		r := newTestRunner(runOptions{wait: quietPeriod + quietPeriod/2, answerTimeout: time.Hour})
		r.stderr = &bytes.Buffer{}
		ctx, giveUp := context.WithCancelCause(t.Context())
		start := time.Now()
		p := r.reportProgress(ctx, giveUp, c)
		<-ctx.Done()
		if late := time.Since(start) - r.wait; late != statusTimeout || !errors.Is(context.Cause(ctx), errWaitOver) {
			t.Errorf("late by %v: %v", late, context.Cause(ctx))
		}
		if status := p.stop(); status != "" {
			t.Errorf("status of a cluster that does not answer: %s", status)
		}
		cluster.Resume(c)
	})
}

// In flock(1), --timeout is what is called -w here. Who gives it gets a hint during the wait.
func TestTimeoutHint(t *testing.T) {
	cluster := coordtest.New(t, engine.FromEnv(t))
	c := cluster.Dial(client.WithTTL(time.Hour))
	hold, err := c.Mutex("busy").LockContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("coordctl", "--endpoints", cluster.Target(), "lock", "--timeout", "1m", "busy", "--", "true")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	message, err := bufio.NewReader(stderr).ReadString('\n')
	if want := "; --timeout 1m limits only the answers of the cluster: to give up after 1m, use -w 1m\n"; err != nil || !strings.HasSuffix(message, want) {
		t.Errorf("the message is %q, %v", message, err)
	}
	if err := hold.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
