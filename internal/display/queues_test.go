package display

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func parseQueue(t *testing.T, text string) *coordv1.QueueStatus {
	t.Helper()
	q := new(coordv1.QueueStatus)
	if err := prototext.Unmarshal([]byte(text), q); err != nil {
		t.Fatal(err)
	}
	return q
}

func TestDiagnoseQueue(t *testing.T) {
	const justFailed = ` last_failure {ago {seconds: 9} who {}}`
	for _, c := range []struct {
		name, queue, want string
		warns             bool
	}{
		{"empty", ``, "", false},
		{"idle workers", `waiting_receivers: 2 running: 1`, "", false},
		{"only delayed jobs", `delayed: 5`, "", false},
		{"a receiver between two elements", `ready: 5 last_finished {seconds: 1}`, "", false},
		{"an old failure", `waiting_receivers: 1 backing_off: 1` + justFailed, "", false},

		{"never had workers", `ready: 5`, "no workers", true},
		{"the workers are gone", `ready: 5 last_finished {seconds: 2}`, "no workers", true},
		{"the failing worker has exited", `ready: 5 failed: 1 last_failure {ago {seconds: 1}}`, "no workers, failing", true},
		{"the failing worker has stopped receiving", `ready: 5 failed: 1 last_failure {ago {seconds: 12} who {}}`, "no workers, failing", true},

		{"a backlog drains", `ready: 5 running: 2 longest_running {seconds: 900} last_finished {seconds: 5}`, "workers busy", false},
		{"all jobs hang", `ready: 5 running: 2 longest_running {seconds: 61}`, "workers busy", true},
		{"a retry hangs", `ready: 5 running: 1 failed: 1 last_failure {ago {seconds: 600} who {}}`, "failing, workers busy", true},
		{"recovered", `ready: 5 running: 1 last_finished {seconds: 1}` + justFailed, "workers busy", false},

		{"a worker waits for fresh jobs", `ready: 5 failed: 5 waiting_receivers: 1 backing_off: 1`, "failing", true},
		{"a worker of 0.5.0 sleeps", `ready: 5 failed: 1` + justFailed, "failing", true},
		{"a worker runs its next doomed attempt", `ready: 5 running: 1 failed: 1` + justFailed, "failing", true},
		{"one job fails among many", `delayed: 1 failed: 1 waiting_receivers: 1 last_finished {seconds: 1}` + justFailed, "failing", false},
		{"one attempt per job", `ready: 5 dead_letters: 3` + justFailed, "failing, dead letters", true},

		{"dead letters", `dead_letters: 3 waiting_receivers: 1`, "dead letters", true},
		{"set aside, with an unreadable dead-letter channel", `set_aside: 1`, "dead letters", true},
		{"a dead-letter channel needs no workers", `ready: 3 received_dead_letters: 3`, "dead letters", true},

		{"blocked senders", `capacity: 1 running: 1 waiting_senders: 2`, "full", false},
	} {
		q := parseQueue(t, c.queue)
		warns := slices.ContainsFunc(DiagnoseQueue(q), func(f QueueFinding) bool { return f.Severity == Warning })
		if got := QueueProblems(q); got != c.want || warns != c.warns {
			t.Errorf("%s: got %q with warning %t, want %q with %t", c.name, got, warns, c.want, c.warns)
		}
	}
	if DiagnoseQueue(nil) != nil || QueueActivity(nil) != nil {
		t.Error("a missing status has findings or activity")
	}
}

func TestQueueActivity(t *testing.T) {
	got := QueueActivity(parseQueue(t, `running: 1 ready: 1200 delayed: 3 waiting_receivers: 3 backing_off: 1 oldest_age {seconds: 2700}
		last_finished {seconds: 60} last_failure {session_id: 42 ago {seconds: 3} reason: "Traceback:\r\n\tsend()\n\nOSError: \x1b[2J\n"}`))
	want := []string{
		"Jobs: 1 running, 1,200 ready, 3 delayed. The oldest job is 45m old.",
		"2 workers are waiting for a job.",
		"A job last finished 1m ago.",
		"The latest failure was 3s ago, in session 000000000000002a, which has ended:",
		"  | Traceback:",
		"  |     send()",
		"  | OSError: \ufffd[2J",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestOneLine(t *testing.T) {
	if got, want := OneLine("\npanic: x\r\n\n\tmain.go:7\u202e\n"), "panic: x | main.go:7\ufffd"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Idle workers are not waiting for a long job to end.
func TestDiagnoseDoesNotCompareJobsWithPastHolds(t *testing.T) {
	second := durationpb.New(time.Second)
	x := &coordv1.ExplainObjectResponse{
		HoldTimes: &coordv1.HoldTimes{Count: 9, P90: second, Longest: second},
		Description: &coordv1.Description{
			Kind: coordv1.Kind_KIND_CHAN, Waiting: 1, Holders: []*coordv1.Party{{For: durationpb.New(time.Hour), Ttl: second}},
		},
	}
	if all := Diagnose(x, Graphs{}); len(all) != 1 || all[0].Severity != Detail {
		t.Errorf("got %v, want only that the holder is alive", all)
	}
}

func TestRetriesWithoutWorkers(t *testing.T) {
	for receivers, want := range []bool{true, false} {
		findings := DiagnoseQueue(&coordv1.QueueStatus{Delayed: 1, Failed: 1, WaitingReceivers: int64(receivers)})
		if text := findings[0].Text; strings.Contains(text, "No worker") != want {
			t.Errorf("with %d receivers, the diagnosis is %q", receivers, text)
		}
	}
}
