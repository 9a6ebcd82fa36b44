package run

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/rpc/rpcerror"
)

var (
	hostA = client.Holder{
		Session: "000000000000002a", Name: "billing", For: 2 * time.Minute,
		Metadata: map[string]string{"host": "host-a", "pid": "812"},
	}
	nobody = client.Holder{Session: "000000000000002b", For: 30 * time.Millisecond}
)

// The user learns who holds the lock. Only then is the exit code 75, or that of -E.
func TestRefusalMessages(t *testing.T) {
	election := electionClaim("cron", "", 0)
	for _, c := range []struct {
		name   string
		o      Options
		claim  Claim
		err    error
		status string
		want   string
		code   int
	}{
		{
			name: "--wait is over", o: Options{wait: time.Second}, err: fmt.Errorf("x: %w", errWaitOver),
			status: wording{}.obstacleText([]client.Holder{hostA}, 3),
			want:   "lock deploy: not acquired within 1s: held for 2m by host-a pid 812 (billing), 3 waiters ahead", code: 75,
		},
		{
			name: "--wait is over, holder unknown", o: Options{wait: 90 * time.Second}, err: fmt.Errorf("x: %w", errWaitOver),
			want: "lock deploy: not acquired within 1m30s: the cluster did not report who holds it", code: 75,
		},
		{
			name: "not elected", o: Options{wait: time.Minute}, claim: election,
			err: fmt.Errorf("x: %w", errWaitOver), status: election.words.obstacleText([]client.Holder{hostA}, 1),
			want: "lock cron: not elected within 1m: led for 2m by host-a pid 812 (billing), 1 waiter ahead", code: 75,
		},
		{
			name: "not elected, leader unknown", o: Options{wait: time.Minute}, claim: election,
			err:  fmt.Errorf("x: %w", errWaitOver),
			want: "lock cron: not elected within 1m: the cluster did not report who the leader is", code: 75,
		},
		{
			name: "busy", err: &client.BusyError{Holders: []client.Holder{hostA}},
			want: "lock deploy: not acquired: held for 2m by host-a pid 812 (billing)", code: 75,
		},
		{
			name: "busy, wrapped, with -E", o: Options{conflictCode: 9},
			err:  fmt.Errorf("try: %w", &client.BusyError{Holders: []client.Holder{nobody, hostA}, Waiting: 1}),
			want: "lock deploy: not acquired: held for 30ms by session 000000000000002b and 1 more, 1 waiter ahead", code: 9,
		},
		{
			name: "invalid", claim: lockClaim("a\x1b[2Jb", false, false, 0), err: fmt.Errorf("%w: control character", client.ErrInvalid),
			want: `lock "a\x1b[2Jb": invalid argument: control character`, code: 125,
		},
		{
			name: "mismatch", claim: semaphoreClaim("build", share{count: 1, limit: 8}, false),
			err:  &rpcerror.Error{Op: "semaphore build", Cause: &client.MismatchError{Kind: client.KindSemaphore, Limit: 4, Resizable: true}},
			want: "lock build: existing object differs: its limit is 4; pass the existing limit, or change it with: coordctl sem --resize 8 build", code: 125,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newTestRunner(c.o, c.claim).refusal(c.err, c.status)
			if d := cmp.Diff(c.want, f.Error()); d != "" {
				t.Error(d)
			}
			if f.Code != c.code {
				t.Errorf("exit code %d, want %d", f.Code, c.code)
			}
		})
	}
}

func TestHolderText(t *testing.T) {
	election := electionClaim("cron", "", 0)
	evil := hostA
	evil.Name = "\x1b[2Jgone"
	for want, got := range map[string]string{
		"led by nobody now, 2 waiters ahead":                                           election.words.obstacleText(nil, 2),
		"held by nobody now":                                                           wording{}.obstacleText(nil, 0),
		"held by nobody now, 2 waiters ahead":                                          wording{}.obstacleText(nil, 2),
		"held for 2m by host-a pid 812 (billing)":                                      wording{}.obstacleText([]client.Holder{hostA}, 0),
		"held for 2m by host-a pid 812 (\uFFFD[2Jgone)":                                wording{}.obstacleText([]client.Holder{evil}, 0),
		"held for 30ms by session 000000000000002b, 1 waiter ahead":                    wording{}.obstacleText([]client.Holder{nobody}, 1),
		"the channel is empty":                                                         channelWording("jobs").obstacleText(nil, 0),
		"the channel is empty, but 1 element is not acknowledged yet, 2 waiters ahead": channelWording("jobs").obstacleText([]client.Holder{nobody}, 2),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// No script may take the refusal of a cluster that is not upgraded for a limit that is reached.
func TestRefusalOfOldCluster(t *testing.T) {
	err := fmt.Errorf("limiter api: %w", errors.ErrUnsupported)
	r := newTestRunner(Options{}, Claim{})
	for code, f := range map[int]*app.Failure{app.ExitCoordctl: r.refusal(err, ""), app.ExitRefused: app.AsFailure(app.SessionError("send", err))} {
		if f.Code != code || f.Hint != app.UpgradeHint {
			t.Errorf("%v has the exit code %d, want %d", f, f.Code, code)
		}
	}
}

// A Redis client that polls has its turn, but does not hold the lock yet.
func TestHolderTextOfRedisClient(t *testing.T) {
	holder := client.Holder{Redis: true, Polling: true, Metadata: map[string]string{"address": "10.0.0.1:4711"}}
	got := wording{}.obstacleText([]client.Holder{holder}, 1)
	if want := "held for 0s by Redis client 10.0.0.1:4711, which will acquire it on its next attempt, 1 waiter ahead"; got != want {
		t.Errorf("a refused lock says %q, want %q", got, want)
	}
}
