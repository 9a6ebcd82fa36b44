package server_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/audit"
)

func TestTakeTokens(t *testing.T) {
	runScript(t, func(_ *node, s *script) {
		s.refused(`TakeTokens name:"l"`, "NOT_FOUND", "no limiter with this name")
		for range 2 { // the retry takes nothing
			s.want(`TakeTokens request_id:"first" name:"l" count:3 bucket{rate:1 burst:4}`, `clock{}`)
		}
		s.want(`TakeTokens name:"l" try:true`, `clock{}`)
		s.refused(`TakeTokens name:"l" try:true`, "BUSY", "the limiter has 0 of 4 tokens and gains 1 per second")
		s.refused(`TakeTokens name:"l" count:5`, "INVALID", "more tokens than the burst of 4")
		s.refused(`TakeTokens name:"l" bucket{rate:2 burst:4}`, "MISMATCH", "limiter l has rate 1 and burst 4")
		s.refused(`TakeTokens name:"l" count:4 wait_limit{seconds:3} fail_fast:true`, "TIMED_OUT", "none were taken")
		s.want(`TakeTokens name:"l" count:2`, `clock{seconds:2}`)
		s.want(`Select arms{kind:KIND_CHAN name:"c" side:SIDE_RECEIVE} arms{kind:KIND_LIMITER name:"l"}`, `arm:1 clock{seconds:3}`)
		s.want(`TakeTokens name:"free" count:1000 bucket{rate:inf}`, `clock{seconds:3}`)
	})
}

func TestReserveAndAdjustTokens(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.want(`ReserveTokens name:"l" count:4 bucket{rate:1 burst:4}`, `delay{}`)
		r := new(coordv1.ReserveTokensResponse)
		proto.Merge(r, s.do(`ReserveTokens name:"l" count:3`))
		wantText(s.t, r.GetDelay(), `seconds:3`)
		s.want(`CancelReservation name:"l"`, `freed:0`)
		if d := n.explain(coordv1.Kind_KIND_LIMITER, "l").GetDescription(); d.GetReserved() != 3 || d.GetTokens() != -3 {
			s.t.Errorf("the limiter is %v, want 3 reserved tokens", d)
		}
		for _, want := range []string{`freed:3`, `freed:0`} {
			s.want(fmt.Sprintf(`CancelReservation name:"l" reservation:%q`, r.GetReservation()), want)
		}
		s.do(`AdjustTokens name:"l" delta:10`)
		s.do(`AdjustTokens name:"l" delta:-4`)
		s.want(`TakeTokens name:"l"`, `clock{seconds:7}`)
		s.refused(`ReserveTokens name:"l" count:5`, "INVALID", "burst of 4")
		s.refused(`AdjustTokens name:"l" delta:1 bucket{rate:1 burst:5}`, "MISMATCH", "SetLimiter")
		s.do(`SetLimiter name:"l" rate:0`)
		s.refused(`ReserveTokens name:"l"`, "TIMED_OUT", "366 days")
	})
}

func TestSetLimiter(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.refused(`SetLimiter name:"l" rate:1`, "NOT_FOUND", "specify a rate and a burst")
		s.do(`SetLimiter name:"l" rate:0.5 burst:4`)
		s.do(`TakeTokens name:"l" count:3 bucket{rate:9 burst:9}`)
		const large = `TakeTokens request_id:"large" name:"l" count:4`
		s.park(large)
		s.do(`SetLimiter name:"l" burst:2`)
		s.refused(large, "INVALID", "burst of 2")
		wantText(s.t, n.firstListed(coordv1.Kind_KIND_LIMITER), `kind:KIND_LIMITER name:"l" limit:2 stored:true bucket{rate:0.5 burst:2} tokens:1`)
		s.do(`DeleteObject kind:KIND_LIMITER name:"l"`)
		wantChanges(s.t, n.watch(&coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LIMITER, After: new(uint64(0))}),
			"1 l resized of 1", "2 l resized of 1", "3 l removed of 1")
	})
}

// The estimates are the times at which the calls get their tokens.
func TestExplainLimiter(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		wantEstimates := func(want string) {
			r := n.explain(coordv1.Kind_KIND_LIMITER, "l")
			r.Description = nil
			wantText(s.t, r, want)
		}
		s.do(`TakeTokens name:"l" count:3 bucket{rate:0.5 burst:4}`)
		wantEstimates(`expected_wait_of_next{}`)
		s.do(`ReserveTokens name:"l" count:2`)
		s.park(`TakeTokens request_id:"a" name:"l" count:2`)
		s.park(`TakeTokens request_id:"b" name:"l" count:3`)
		wantEstimates(`expected_waits{seconds:6} expected_waits{seconds:12} expected_wait_of_next{seconds:14}`)
		s.want(`TakeTokens name:"l"`, `clock{seconds:14}`)
		s.want(`TakeTokens request_id:"a" name:"l" count:2`, `clock{seconds:6}`)
		s.want(`TakeTokens request_id:"b" name:"l" count:3`, `clock{seconds:12}`)
		s.do(`SetLimiter name:"l" rate:0`)
		wantEstimates(``)
	})
}

// Changing the settings needs admin and is recorded. All other ops need acquire.
func TestRightsToLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("limiter", "used", "acquire", "")+","+ruleJSON("limiter", "owned", "admin", "")))
		c := n.newStreamClientAs("p", 1)
		op := func(verb, name string) string {
			return fmt.Sprintf(`limiter_op{verb:LIMITER_VERB_%s name:%q bucket{burst:5} tokens:1 reservation:"12345678" new_rate:1}`, verb, name)
		}
		for _, verb := range []string{"RESERVE", "CANCEL", "ADJUST"} {
			c.wantOp(op(verb, "used"), coordv1.Code_CODE_DONE)
			c.wantOp(op(verb, "other"), coordv1.Code_CODE_FORBIDDEN)
		}
		c.wantOp(op("SET", "used"), coordv1.Code_CODE_FORBIDDEN)
		c.wantOp(op("SET", "owned"), coordv1.Code_CODE_DONE)
		if !slices.ContainsFunc(n.auditEntries(), func(e audit.Entry) bool { return e.Decision == audit.Allowed && e.Resource == "limiter/owned" }) {
			t.Errorf("the audit log lacks the change:\n%s", n.auditLines)
		}
	})
}
