package inspect

import (
	"bytes"
	"fmt"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
)

// This file formats retry policies and dead letters for describe and explain.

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

// writeRetries writes the retry policy of a channel, and a table of its first dead letters.
func (d *describer) writeRetries(b *bytes.Buffer, desc *coordv1.Description) {
	if p := desc.GetRetryPolicy(); p != nil {
		fmt.Fprintf(b, "retry policy: %s\n", humanize.RetryPolicy(p))
	}
	if desc.GetDelayed() > 0 {
		fmt.Fprintf(b, "the next delayed element is due in %s\n", humanize.Duration(desc.GetDueIn().AsDuration()))
	}
	if len(desc.GetDeadLetters()) == 0 {
		return
	}
	t := newPagedTable(b)
	t.row("DEAD LETTER OF", "ATTEMPTS", "REASON")
	for _, l := range desc.GetDeadLetters() {
		t.row(d.ShortenName(l.GetChannel()), strconv.FormatInt(l.GetAttempts(), 10), d.ShortenText(l.GetReason()))
	}
	d.writeTable(b, t)
}

// addRetries explains a channel's retry policy, delayed elements and dead letters.
func (e *explainer) addRetries(x *explanation, d *coordv1.Description) {
	name := shell.Operand(d.GetName())
	if p := d.GetRetryPolicy(); p != nil {
		x.addf("Its retry policy allows %s.", humanize.RetryPolicy(p))
	}
	if d.GetDelayed() > 0 {
		x.addf("The next delayed element can be received in %s.", humanize.Duration(d.GetDueIn().AsDuration()))
	}
	if n := int(d.GetSetAside()); n > 0 {
		x.addf("%s %s set aside, because the dead-letter channel is full or cannot be used. Free up space in that channel, or retry with: %sredrive %s",
			humanize.Plural(n, "dead letter"), app.IsAre(n), e.CommandPrefix(), name)
	}
	if len(d.GetDeadLetters()) == 0 {
		return
	}
	first := d.GetDeadLetters()[0]
	x.addf("Its first dead letter comes from channel %s, after %s: %s.", humanize.QuoteFull(first.GetChannel()), humanize.Plural(int(first.GetAttempts()), "attempt"), app.ReasonText(first.GetReason()))
	x.addf("When the cause is fixed, send the dead letters back: %sredrive %s", e.CommandPrefix(), shell.Operand(first.GetChannel()))
}
