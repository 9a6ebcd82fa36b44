package server_test

import (
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestPrefetch(t *testing.T) {
	const prefetch = `Receive name:"c" acknowledge:true try:true `
	runScript(t, func(_ *node, s *script) {
		s.do(`SendAll name:"c" capacity:9 elements:["a", "b", "c", "d", "e"]`)
		s.want(prefetch+`request_id:"1" prefetch:4`, `batch:["a", "b", "c", "d"] attempts:[1, 1, 1, 1] backlog:1`)
		s.do(`Acknowledge delivery:"1" indexes:[2, 0]`)
		s.want(prefetch+`request_id:"1" prefetch:4`, `batch:["", "b", "", "d"] attempts:[0, 1, 0, 1]`)
		s.refused(prefetch+`request_id:"1"`, "INVALID", "request_id")

		s.refused(`Acknowledge delivery:"1" indexes:[0, 1]`, "NOT_FOUND", "does not hold all of these elements")
		s.refused(`Acknowledge delivery:"1" indexes:[-1]`, "NOT_FOUND", "does not hold all of these elements")
		s.refused(`Acknowledge delivery:"1" indexes:[1, 1]`, "INVALID", "duplicate")
		s.refused(`Acknowledge delivery:"1"`, "INVALID", "for a batch, also set indexes")
		s.refused(`Nack delivery:"1" indexes:[1] unused:true permanent:true`, "INVALID", "both set")

		s.do(`Nack delivery:"1" indexes:[1] reason:"bad"`)
		s.do(`Nack delivery:"1" indexes:[3] unused:true`)
		s.refused(`Acknowledge delivery:"1" indexes:[3]`, "NOT_FOUND", "does not hold")
		s.want(prefetch+`request_id:"2" prefetch:9`, `batch:["b", "d", "e"] attempts:[2, 1, 1]`)
		s.refused(prefetch+`prefetch:9`, "BUSY", "3 of them unacknowledged")

		s.do(`GiveBack delivery:"2"`) // without a report, any of them may have crashed the receiver
		s.refused(prefetch+`prefetch:9`, "BUSY", "0 of them unacknowledged")
		s.want(prefetch+`request_id:"3"`, `element:"b" attempt:2`)
		s.refused(`Acknowledge delivery:"3" indexes:[0]`, "INVALID", "omit indexes")
	})
}

func TestElementsOfABatchFailTogether(t *testing.T) {
	runScript(t, func(_ *node, s *script) {
		s.do(`SetRetryPolicy name:"c" capacity:9 policy{max_attempts:2 dead_letter:"dead"}`)
		s.do(`SendAll name:"c" elements:["a", "b", "c"]`)
		s.do(`Receive name:"c" acknowledge:true try:true request_id:"1" prefetch:2`)
		s.want(`Nack delivery:"1" indexes:[0, 1] reason:"bad"`, `result:NACK_RESULT_RETRY`)
		s.want(`Receive name:"c" acknowledge:true try:true request_id:"2" prefetch:9`, `batch:["a", "b", "c"] attempts:[2, 2, 1]`)
		s.want(`Nack delivery:"2" indexes:[0, 1, 2] reason:"bad"`, `result:NACK_RESULT_DEAD`)
		s.want(`Receive name:"dead" acknowledge:true`, `element:"a" attempt:1 dead_letter{channel:"c" attempts:2 reason:"bad"}`)
		s.want(`Receive name:"c" acknowledge:true`, `element:"c" attempt:2`)
	})
}

func TestInvalidPrefetch(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`SendAll name:"c" capacity:9 elements:["a", "b"]`)
		for _, fields := range []string{
			`prefetch:2 try:true`, `prefetch:2 acknowledge:true`, `prefetch:2 acknowledge:true try:true fresh_only:true`,
			`prefetch:-1 acknowledge:true try:true`, `prefetch:1025 acknowledge:true try:true`,
		} {
			s.refused(`Receive name:"c" `+fields, "INVALID", "prefetch is invalid")
		}
		const arm = `arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_RECEIVE acknowledge:true `
		s.refused(`Select try:true `+arm+`prefetch:2}`, "INVALID", "does not apply")
		c := n.newStreamClient(1)
		for _, wait := range []string{
			arm + `prefetch:2}`, arm + `prefetch:-1} try:true`, arm + `prefetch:65538} try:true`, arm + `prefetch:2} try:true lock_delay{seconds:1}`,
			arm + `prefetch:2} arms{kind:KIND_LOCK name:"x"} try:true`, `arms{kind:KIND_LOCK name:"x" prefetch:2} try:true`,
		} {
			c.wantOp(`wait{`+wait+`}`, coordv1.Code_CODE_INVALID)
		}
		if o := c.wantOp(`wait{`+arm+`prefetch:2} try:true}`, coordv1.Code_CODE_GRANTED); len(o.GetBatch()) != 2 || len(o.GetAttempts()) != 2 {
			s.t.Errorf("the stream has received %v", o)
		}
	})
}
