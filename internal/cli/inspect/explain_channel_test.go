package inspect

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// channelOf returns the channel "mail", given more fields of its description and of the response in the text format.
func channelOf(t *testing.T, description, rest string) *coordv1.ExplainObjectResponse {
	t.Helper()
	r := new(coordv1.ExplainObjectResponse)
	text := `description {kind: KIND_CHAN name: "mail" stored: true limit: 9 codec: "json" ` + description + `} ` + rest
	testenv.Must(t, prototext.Unmarshal([]byte(text), r))
	return r
}

// wantTexts checks that got contains each text. A text that begins with ! must be missing.
func wantTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if missing, negated := strings.CutPrefix(text, "!"); strings.Contains(got, missing) == negated {
			t.Errorf("want %q in:\n%s", text, got)
		}
	}
}

// The four main problems are tested with a real cluster, in cmd/coordctl/testdata/cluster/repair.txtar.
func TestExplainChannel(t *testing.T) {
	const policy, closed = ` retry_policy {max_attempts: 5 dead_letter: "dead"}`, ` state: OBJECT_STATE_CHANNEL_CLOSED`
	for _, c := range []struct {
		name, description, rest string
		want                    []string
	}{
		{"a backlog on 0.5.0", `held: 5` + policy, ``, []string{"No worker is running a job", "too old", ": coordctl explain channel dead"}},
		{"dead letters on 0.5.0", `held: 5 dead_letters {channel: "a" reason: "x\ny"} dead_letters {channel: "a" reason: "z"} dead_letters {channel: "b"}`, ``, []string{
			":\n  | x\n  | y\n", "!| z", "explain channel a\n", "redrive a\n", "| no reason was given", "redrive b", "!worker",
		}},
		{"idle", policy, `queue {waiting_receivers: 2 dead_letter: "dead"}`, []string{"2 workers are waiting for a job.", "The queue has no problems."}},
		{
			"a long job beside idle workers", `held: 1 waiting: 1 waiters {side: SIDE_RECEIVE} holders {seq: 1 for {seconds: 30} ttl {seconds: 10}}`,
			`hold_times {count: 5 longest {seconds: 1}} queue {running: 1 waiting_receivers: 1}`,
			[]string{"has been running a job since", "!hold", "!unlock", "!revoke"},
		},
		{
			"a hung job", `held: 2 holders {session_id: 1 seq: 1 for {seconds: 5}} holders {session_id: 2 seq: 7 for {seconds: 900}}`, `queue {running: 2}`,
			[]string{"counts as a failed attempt: coordctl unlock --force channel mail --session 0000000000000002 --seq 7"},
		},
		{"a dead worker", `held: 1 holders {ttl {seconds: 10} renewed {seconds: 8}}`, `queue {running: 1}`, []string{"may be dead"}},
		{"failing without a policy", `held: 1`, `queue {ready: 1 failed: 1}`, []string{": coordctl retry-policy --max-attempts 5 --codec json mail"}},
		{"unreadable dead letters", closed + policy, `queue {}`, []string{"lack read permission on channel dead", "!no problems"}},
		{"closed, with dead letters", closed + policy, `queue {dead_letter: "dead" dead_letters: 2}`, []string{
			": coordctl recv --ack --follow --codec json dead -- COMMAND", "!coordctl redrive",
		}},
		{"closed, with a delayed job", `held: 1 delayed: 1` + closed, `queue {delayed: 1}`, []string{"The next delayed element"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := (&explainer{App: &app.App{}}).explain(channelOf(t, c.description, c.rest), nil, nil)
			wantTexts(t, strings.Join(x.Sentences, "\n"), append(c.want, "!delete", "!purge", "!Nobody is waiting")...)
		})
	}
}

func TestDescribeFailingQueue(t *testing.T) {
	n := &fakeNode{
		explain: channelOf(t, `held: 3 waiting: 1 waiters {side: SIDE_RECEIVE priority: -2147483648} dead_letters {channel: "a" reason: "x\ny"}`,
			`queue {ready: 3 failed: 3 waiting_receivers: 1 backing_off: 1 oldest_age {seconds: 90}
				last_failure {reason: "one\ntwo\x1b" ago {seconds: 4} session_id: 42 who {name: "mailer"}}}`),
		past: []*coordv1.PastHold{{EndReason: coordv1.EndReason_END_REASON_RELEASED}},
	}
	_, out, _ := n.run(t, "describe", "channel", "mail")
	wantTexts(t, out, "The oldest job is 1m30s old.", "failure was 4s ago", "mailer", "  | one\n  | two\ufffd\n", "Attempts are failing", "Fix the cause",
		"x | y\n", "!-2147483648", "failed or requeued")
	_, out, _ = n.run(t, "describe", "channel", "mail", "-o", "json")
	wantTexts(t, out, `"oldest_age": "1m30s"`, `"reason": "one\ntwo\u001b"`, `"ago": "4s"`, `"name": "mailer"`, `"problem": "failing"`, `"advice": "Fix`)

	n.explain.Queue = nil // as from 0.5.0
	_, out, _ = n.run(t, "describe", "channel", "mail", "-o", "json")
	wantTexts(t, out, `"held": 3`, `!"queue"`)
}
