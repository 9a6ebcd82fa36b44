package inspect

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// This file formats the retry policy, the queue status and the dead letters of a channel for describe.

type retryPolicyJSON struct {
	MaxAttempts int64  `json:"max_attempts"` // 0: no limit
	Backoff     string `json:"backoff"`
	MaxBackoff  string `json:"max_backoff"` // 0s: no limit
	DeadLetter  string `json:"dead_letter,omitempty"`
}

func newRetryPolicyJSON(p *coordv1.RetryPolicy) *retryPolicyJSON {
	if p == nil {
		return nil
	}
	return &retryPolicyJSON{p.GetMaxAttempts(), p.GetBackoff().AsDuration().String(), p.GetMaxBackoff().AsDuration().String(), p.GetDeadLetter()}
}

// queueJSON is the JSON representation of a coordv1.QueueStatus and its diagnosis.
type queueJSON struct {
	Running             int64         `json:"running"`
	Ready               int64         `json:"ready"`
	Delayed             int64         `json:"delayed"`
	SetAside            int64         `json:"set_aside"`
	Failed              int64         `json:"failed"` // jobs that are being retried
	WaitingReceivers    int64         `json:"waiting_receivers"`
	BackingOff          int64         `json:"backing_off"` // included in WaitingReceivers
	WaitingSenders      int64         `json:"waiting_senders"`
	Size                int64         `json:"size"`
	SizeLimit           int64         `json:"size_limit"`
	DeadLetters         *int64        `json:"dead_letters,omitempty"` // omitted without a dead-letter channel that the user may read
	ReceivedDeadLetters int64         `json:"received_dead_letters,omitempty"`
	OldestAge           string        `json:"oldest_age,omitempty"`
	LongestRunning      string        `json:"longest_running,omitempty"`
	LastFinished        string        `json:"last_finished_ago,omitempty"`
	LastFailure         *failureJSON  `json:"last_failure,omitempty"`
	Problems            []problemJSON `json:"problems"`
}

type failureJSON struct {
	Reason    string            `json:"reason"`
	Ago       string            `json:"ago"`
	Session   string            `json:"session_id"`
	Name      string            `json:"name,omitempty"` // Name, Metadata and Principal are omitted if the session has ended
	Metadata  map[string]string `json:"metadata,omitempty"`
	Principal string            `json:"principal,omitempty"`
}

type problemJSON struct {
	Problem display.QueueProblem `json:"problem"`
	Text    string               `json:"text"`
	Advice  string               `json:"advice"`
}

func newQueueJSON(q *coordv1.QueueStatus) *queueJSON {
	if q == nil {
		return nil
	}
	v := &queueJSON{
		Running: q.GetRunning(), Ready: q.GetReady(), Delayed: q.GetDelayed(), SetAside: q.GetSetAside(), Failed: q.GetFailed(),
		WaitingReceivers: q.GetWaitingReceivers(), BackingOff: q.GetBackingOff(), WaitingSenders: q.GetWaitingSenders(),
		Size: q.GetSize(), SizeLimit: q.GetSizeLimit(), ReceivedDeadLetters: q.GetReceivedDeadLetters(),
		OldestAge: formatOptional(q.GetOldestAge()), LongestRunning: formatOptional(q.GetLongestRunning()),
		LastFinished: formatOptional(q.GetLastFinished()), Problems: []problemJSON{},
	}
	if q.GetDeadLetter() != "" {
		v.DeadLetters = new(q.GetDeadLetters())
	}
	if f := q.GetLastFailure(); f != nil {
		who := f.GetWho()
		v.LastFailure = &failureJSON{f.GetReason(), formatOptional(f.GetAgo()), display.SessionID(f.GetSessionId()), who.GetName(), who.GetMetadata(), who.GetPrincipal()}
	}
	for _, f := range display.DiagnoseQueue(q) {
		v.Problems = append(v.Problems, problemJSON{f.Problem, f.Text, f.Advice})
	}
	return v
}

// writeChannel writes a channel's retry policy, the status of its queue, and a table of its first dead letters. q may be
// nil.
func (d *describer) writeChannel(b *bytes.Buffer, desc *coordv1.Description, q *coordv1.QueueStatus) {
	if p := desc.GetRetryPolicy(); p != nil {
		fmt.Fprintf(b, "retry policy: %s\n", display.RetryPolicy(p))
	}
	if desc.GetDelayed() > 0 {
		fmt.Fprintf(b, "the next delayed element is due in %s\n", display.Duration(desc.GetDueIn().AsDuration()))
	}
	if lines := display.QueueActivity(q); lines != nil {
		fmt.Fprintf(b, "\n%s\n", strings.Join(lines, "\n"))
	}
	for _, f := range display.DiagnoseQueue(q) {
		fmt.Fprintf(b, "\n%s\n%s\n", f.Text, f.Advice)
	}
	if len(desc.GetDeadLetters()) == 0 {
		return
	}
	t := newPagedTable(b)
	t.row("DEAD LETTER OF", "ATTEMPTS", "REASON")
	for _, l := range desc.GetDeadLetters() {
		t.row(d.ShortenName(l.GetChannel()), strconv.FormatInt(l.GetAttempts(), 10), d.ShortenText(display.OneLine(l.GetReason())))
	}
	d.writeTable(b, t)
}
