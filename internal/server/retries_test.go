package server_test

import (
	"slices"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/audit"
)

func TestRetryPolicy(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		const policy = `max_attempts:2 backoff{seconds:5} max_backoff{seconds:9} dead_letter:"dead"`
		const letter = `channel:"c" attempts:2 reason:"no disk"`
		s.do(`SetRetryPolicy name:"c" capacity:1 policy{` + policy + `}`)
		s.do(`Send name:"c" element:"job"`)
		s.want(`Receive request_id:"1" name:"c" acknowledge:true`, `element:"job" attempt:1`)
		for range 2 {
			s.want(`Nack request_id:"failed" delivery:"1"`, `result:NACK_RESULT_RETRY`)
		}
		s.refused(`Nack delivery:"1"`, "NOT_FOUND", "no longer has an unacknowledged element")
		s.refused(`Receive name:"c" try:true`, "BUSY", "1 delayed")
		d := n.explain(coordv1.Kind_KIND_CHAN, "c").GetDescription()
		wantText(s.t, d.GetRetryPolicy(), policy)
		wantText(s.t, d.GetDueIn(), `seconds:5`)
		s.want(`Receive request_id:"2" name:"c" acknowledge:true`, `element:"job" attempt:2`)
		s.want(`Nack delivery:"2" reason:"no disk"`, `result:NACK_RESULT_DEAD`)

		wantText(s.t, n.explain(coordv1.Kind_KIND_CHAN, "dead").GetDescription().GetDeadLetters()[0], letter)
		s.want(`Receive request_id:"3" name:"dead" acknowledge:true`, `element:"job" attempt:1 dead_letter{`+letter+`}`)
		s.do(`GiveBack delivery:"3"`)
		s.want(`Select request_id:"4" arms{kind:KIND_CHAN name:"dead" limit:-1 side:SIDE_RECEIVE acknowledge:true}`,
			`data:"job" attempt:2 dead_letter{`+letter+`}`)
		s.refused(`Nack delivery:"4" permanent:true`, "INVALID", "has a dead-letter channel")
		s.do(`GiveBack delivery:"4"`)

		s.do(`Send name:"c"`)
		s.refused(`Redrive name:"c" dead_letter:"dead"`, "BUSY", "the channel is full")
		s.do(`Receive name:"c"`)
		s.want(`Redrive name:"c" dead_letter:"dead"`, `moved:1`)
		s.want(`Receive name:"c" acknowledge:true`, `element:"job" attempt:1`)
	})
}

func TestDelayedAndSetAsideElements(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`Send name:"dead" capacity:1`)
		s.do(`SetRetryPolicy name:"c" capacity:5 policy{dead_letter:"dead"}`)
		s.do(`Send name:"c" element:"later" delay{seconds:20}`)
		s.do(`Select arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_SEND element:"soon" delay{seconds:10}}`)
		s.do(`Send name:"c" element:"now"`)
		s.want(`Receive request_id:"1" name:"c" acknowledge:true`, `element:"now" attempt:1`)
		s.want(`Nack delivery:"1" permanent:true`, `result:NACK_RESULT_DEAD`)
		wantText(s.t, n.firstListed(coordv1.Kind_KIND_CHAN), `kind:KIND_CHAN name:"c" limit:5 held:3 stored:true delayed:2 set_aside:1`)
		s.want(`Receive name:"c"`, `element:"soon"`)
		s.want(`Receive name:"c"`, `element:"later"`)
	})
}

func TestChannelsUnfitForRetries(t *testing.T) {
	runScript(t, func(_ *node, s *script) {
		s.refused(`SetRetryPolicy name:"c"`, "NOT_FOUND", "specify a capacity")
		s.refused(`Redrive name:"c" dead_letter:"dead"`, "NOT_FOUND", "no channel with this name")
		s.do(`Send name:"c" capacity:2 codec:"json"`)
		s.do(`Send name:"dead" capacity:2 codec:"raw"`)
		s.refused(`SetRetryPolicy name:"c" capacity:3`, "MISMATCH", "channel c has capacity 2")
		s.refused(`SetRetryPolicy name:"c" policy{dead_letter:"dead"}`, "MISMATCH", "the dead-letter channel")
		s.refused(`Redrive name:"c" dead_letter:"dead"`, "MISMATCH", "different codecs")
		s.do(`CloseChannel name:"c"`)
		s.refused(`Redrive name:"c" dead_letter:"dead"`, "CLOSED", "closed")
		s.park(`Send name:"unbuffered" capacity:0`)
		s.refused(`Send name:"unbuffered" delay{seconds:1}`, "INVALID", "cannot store a delayed element")
		s.refused(`SetRetryPolicy name:"unbuffered"`, "INVALID", "no elements to retry")
	})
}

// Calls that can move elements between a channel and its dead-letter channel need the right to both.
func TestRightsToDeadLetterChannel(t *testing.T) {
	const arms = `try:true arms{kind:KIND_CHAN name:"c2" limit:1 side:SIDE_RECEIVE} arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_RECEIVE acknowledge:true}`
	type calls struct{ unary, op string }
	runEach(t, map[string]calls{
		"receive":       {`Receive name:"c" acknowledge:true`, `wait{arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_RECEIVE acknowledge:true}}`},
		"select":        {`Select ` + arms, `wait{` + arms + `}`},
		"new policy":    {`SetRetryPolicy name:"c2" capacity:1 policy{dead_letter:"dead"}`, `set_retry_policy{name:"c2" capacity:1 policy{dead_letter:"dead"}}`},
		"remove policy": {`SetRetryPolicy name:"c"`, `set_retry_policy{name:"c" capacity:-1}`},
		"redrive":       {`Redrive name:"c" dead_letter:"dead"`, `redrive{name:"c" dead_letter:"dead" count:1}`},
	}, func(t *testing.T, c calls) {
		n := startSecured(t, principalJSON("one", ruleJSON("channel", "c*", "acquire", "")), principalJSON("both", ruleJSON("channel", "*", "acquire", "")))
		one, both := newScript(t, n.as("one")), newScript(t, n.as("both"))
		both.do(`SetRetryPolicy name:"c" capacity:5 policy{max_attempts:1 dead_letter:"dead"}`)
		for range 3 {
			one.do(`Send name:"c"`)
		}
		one.do(`Receive name:"c"`)
		one.refused(c.unary, "FORBIDDEN", "acquire on channel/dead")
		n.newStreamClientAs("one", 1).wantOp(c.op, coordv1.Code_CODE_FORBIDDEN)
		if !slices.ContainsFunc(n.auditEntries(), func(e audit.Entry) bool { return e.Decision == audit.Refused && e.Resource == "channel/dead" }) {
			t.Errorf("the audit log lacks the refusal:\n%s", n.auditLines)
		}
		allowed := coordv1.Code_CODE_DONE
		if strings.HasPrefix(c.op, "wait") {
			allowed = coordv1.Code_CODE_GRANTED
		}
		n.newStreamClientAs("both", 2).wantOp(c.op, allowed)
		both.do(c.unary)
	})
}
