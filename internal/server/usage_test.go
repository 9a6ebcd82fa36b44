package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/audit"
)

func teamJSON(name string) string { return principalJSON(name, ruleJSON("*", name+"/*", "admin", "")) }

// startTeams starts a leader with the teams a and b and the administrator root. Team a has these limits.
func startTeams(t *testing.T, limits string) *securedNode {
	n := startSecured(t, withQuota(teamJSON("a"), limits), teamJSON("b"), principalJSON("root", allRights()))
	synctest.Wait()
	return n
}

func (n *securedNode) usageAs(principal string) coordv1.UsageServiceClient {
	return coordv1.NewUsageServiceClient(n.as(principal))
}

func storeBytesOp(name, key string, size int) *coordv1.Op {
	return &coordv1.Op{Op: &coordv1.Op_MapOp{MapOp: &coordv1.MapOp{Name: name, Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte(key), Value: make([]byte, size)}}}
}

func (c *streamClient) wantMap(name string, want coordv1.Code) string {
	return string(c.wantOutcome(c.send(storeBytesOp(name, "k", 1)), want).GetData())
}

// Refusals on a stream say what is limited, and the quotas follow the leader's file.
func TestRefusalsNameTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"maps":1`)
		a := n.newStreamClientAs("a", 1)
		for i := range 8 {
			a.wantOutcome(a.send(storeBytesOp("a/1", fmt.Sprint(i), 60_000)), coordv1.Code_CODE_DONE)
		}
		if got := a.wantOutcome(a.send(storeBytesOp("a/1", "9", 60_000)), coordv1.Code_CODE_LIMIT).GetData(); !strings.Contains(string(got), "524288 bytes") {
			t.Errorf("a full map is refused with %q", got)
		}
		const want = "principal a has 1 of 1 maps (quota maps); see details with `coordctl usage --principal a`, and clean up with `coordctl delete map --prefix PREFIX`"
		if got := a.wantMap("a/2", coordv1.Code_CODE_LIMIT); got != want {
			t.Errorf("a second map is refused with %q", got)
		}
		n.writeCredentials(teamJSON("a"))
		awaitReload()
		a.wantMap("a/2", coordv1.Code_CODE_DONE)
	})
}

// A loop that ignores its refusals is slowed down, but the other calls of its session are not.
func TestRefusalsInALoopAreDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"maps":1,"sessions":1`)
		a, began := n.newStreamClientAs("a", 1), time.Now()
		a.wantMap("a/1", coordv1.Code_CODE_DONE)
		refuse := func(n int) {
			for range n {
				synctest.Wait()
				a.wantMap("a/2", coordv1.Code_CODE_LIMIT)
			}
		}
		refuse(21 + 20)
		_, err := coordv1.NewSessionServiceClient(n.as("a")).OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		wantMessage(t, err, coordv1.Reason_REASON_LIMIT,
			"open session: principal a has 1 of 1 sessions (quota sessions); end some of them, or have an administrator run `coordctl session revoke --principal a`")
		refuse(20)
		refused := a.send(storeBytesOp("a/2", "k", 1))
		synctest.Wait()
		a.send(noopOp())
		a.wantOutcome(refused, coordv1.Code_CODE_LIMIT)
		if got := time.Since(began); got != 2*time.Second {
			t.Errorf("the calls took %v of virtual time, want that of two delays", got)
		}
	})
}

func TestWhoSeesWhichUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"maps":1`)
		n.newStreamClientAs("a", 1).wantMap("a/secret/1", coordv1.Code_CODE_DONE)
		n.newStreamClientAs("b", 2).wantMap("b/1", coordv1.Code_CODE_DONE)
		n.newStreamClientAs("root", 3).wantMap("b/gift:1", coordv1.Code_CODE_DONE)
		for _, test := range []struct{ caller, principal, prefix, want string }{
			{"root", "", "", "[a b root] [b/ a/] [] 1"},
			{"root", "a", "a/", "[a] [a/secret/] [] 1"},
			{"a", "", "", "[a] [a/] [] 1"},
			{"a", "", "a/secret/", "[a] [a/secret/] [a/secret/1] 1"},
			{"b", "", "a/secret/", "[b] [] [] 0"},
			{"b", "", "a/", "[b] [] [] 0"},
			{"b", "", "b/", "[b] [b/ b/gift:] [b/1] 0"},
		} {
			r, err := n.usageAs(test.caller).GetUsage(t.Context(), &coordv1.GetUsageRequest{ByPrefix: true, Principal: test.principal, Prefix: test.prefix})
			var clients, prefixes, objects []string
			for _, c := range r.GetClients() {
				clients = append(clients, c.GetPrincipal())
			}
			for _, p := range r.GetPrefixes() {
				prefixes = append(prefixes, p.GetPrefix())
			}
			for _, o := range r.GetObjects() {
				objects = append(objects, o.GetName())
			}
			if got := fmt.Sprint(clients, prefixes, objects, len(r.GetWarnings())); got != test.want {
				t.Errorf("%+v: %s, %v", test, got, err)
			}
		}
		_, err := n.usageAs("b").GetUsage(t.Context(), &coordv1.GetUsageRequest{Principal: "a"})
		wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
	})
}

// The first call of a cleanup changes nothing. Its token serves no request with other rights, and the work is audited.
func TestCleanupCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, withQuota(teamJSON("a"), `"maps":1`), teamJSON("b"))
		awaitReload()
		a := n.newStreamClientAs("a", 1)
		a.wantMap("a/1", coordv1.Code_CODE_DONE)
		remove := func(team, token string) (*coordv1.CleanupProgress, error) {
			r, err := n.usageAs(team).DeleteObjects(t.Context(), &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_MAP, Prefix: team + "/", PageToken: token})
			return r.GetProgress(), err
		}
		plan, err := remove("a", "")
		if !slices.Equal(plan.GetExamples(), []string{"a/1"}) {
			t.Fatalf("the plan is %v, %v", plan, err)
		}
		for _, token := range []string{plan.GetNextPageToken(), "?", "EQ"} {
			_, err = remove("b", token)
			wantReason(t, err, coordv1.Reason_REASON_INVALID)
		}
		a.wantMap("a/2", coordv1.Code_CODE_LIMIT)
		if done, err := remove("a", plan.GetNextPageToken()); done.GetRemoved() != 1 || done.GetNextPageToken() != "" {
			t.Fatalf("the cleanup has done %v, %v", done, err)
		}
		a.wantMap("a/2", coordv1.Code_CODE_DONE)
		recorded := func(e audit.Entry) bool {
			return e.Principal == "a" && e.Resource == "map/a/*" && e.Detail == "removed=1 left=0"
		}
		if entries := n.auditEntries(); !slices.ContainsFunc(entries, recorded) {
			t.Errorf("the audit log has only %+v", entries)
		}
	})
}

// A leak of Go clients meets the quota of streams long before that of sessions.
func TestQuotasOfTheNodeAreWarnedOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecuredWithQuota(t, admission.Quota{Streams: 1}, teamJSON("a"), teamJSON("b"), principalJSON("root", allRights()))
		n.newStreamClientAs("a", 1)
		for caller, sees := range map[string]bool{"a": true, "b": false, "root": true} {
			r, err := n.usageAs(caller).GetUsage(t.Context(), &coordv1.GetUsageRequest{})
			if err != nil || strings.Contains(fmt.Sprint(r.GetWarnings()), "principal a has 1 of 1 streams") != sees {
				t.Errorf("%s gets %q, %v", caller, r.GetWarnings(), err)
			}
		}
	})
}
