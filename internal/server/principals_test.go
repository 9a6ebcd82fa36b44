package server_test

import (
	"strings"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

func startWithTeams(t *testing.T) *securedNode {
	t.Helper()
	const deny = `,"deny":true`
	apps := ruleJSON("*", "apps/*", "read acquire", "") + "," + ruleJSON("lock", "apps/*/prod", "read acquire", deny)
	return startSecured(t, principalJSON("ann", apps), principalJSON("bob", apps+","+ruleJSON("session", "*", "read", deny)), principalJSON("root", allRights()))
}

func (n *securedNode) redisAs(principal string) redisClient {
	n.t.Helper()
	c := connectRedis(n.t, n.server)
	if err := c.Authenticate("", principal); err != nil {
		n.t.Fatal(err)
	}
	return c
}

func TestRefusalsNameTheMissingRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := startWithTeams(t), t.Context()
		const denied = "a rule for ann denies acquire on lock/apps/web/prod"
		c := n.newStreamClientAs("ann", 1)
		first := c.send(lockOp("db"), waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{lockArm("apps/x"), lockArm("apps/web/prod")}}))
		for i, want := range []string{"no rule for ann allows acquire on lock/db", denied} {
			if got := c.wantOutcome(first+uint64(i), coordv1.Code_CODE_FORBIDDEN).GetData(); string(got) != want {
				t.Errorf("the stream says %q, want %q", got, want)
			}
		}
		says := func(err error, want string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		inspect := coordv1.NewInspectServiceClient(n.as("ann"))
		_, err := inspect.ListObjects(ctx, &coordv1.ListObjectsRequest{Prefix: "apps/web/"})
		says(err, "a rule for ann denies read on */apps/web/*")
		watch, err := inspect.Watch(ctx, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "apps/web/prod"})
		if err == nil {
			_, err = watch.Recv()
		}
		says(err, "a rule for ann denies read on lock/apps/web/prod")

		redis, ignore := n.redisAs("ann"), func(keyop.Result) error { return nil }
		says(redis.Do(ctx, "SET", takeOp("apps/web/prod", "v", 0), ignore), denied)
		n.redisAs("bob").want(true, takeOp("apps/k", "v", 0))
		says(redis.Do(ctx, "DEL", keyop.Op{Verb: keyop.Free, Names: []string{"apps/k", "apps/l"}, Match: keyop.MatchOwner}, ignore),
			"ann needs the admin permission on lock/apps/k")
		for _, e := range n.auditEntries() {
			if e.Address == "" {
				t.Errorf("a line of the audit log has no address: %+v", e)
			}
		}
	})
}

func TestCheckRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTeams(t)
		ask := func(caller, principal, resource string) (*coordv1.CheckRightResponse, error) {
			return coordv1.NewInspectServiceClient(n.as(caller)).CheckRight(t.Context(), &coordv1.CheckRightRequest{Principal: principal, Verb: "acquire", Resource: resource})
		}
		for _, who := range [][2]string{{"ann", ""}, {"ann", "ann"}, {"root", "ann"}} {
			got, err := ask(who[0], who[1], "lock/apps/web/prod")
			if err != nil || got.GetAllowed() || got.GetPrincipal() != "ann" || !strings.Contains(got.GetRule(), "apps/*/prod") {
				t.Errorf("%q: %v, %v", who, got, err)
			}
		}
		_, err := ask("bob", "ann", "lock/apps/x")
		wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		for _, resource := range []string{"", "lokc/x", "lock/", "*/x"} {
			_, err = ask("ann", "", resource)
			wantReason(t, err, coordv1.Reason_REASON_INVALID)
		}
	})
}

func TestSessionsHaveTheirPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := startWithTeams(t), t.Context()
		n.newStreamClientAs("ann", 1)
		long := strings.Repeat("x", core.MaxMetadata-3)
		for _, who := range []*coordv1.Who{{Principal: "ann"}, {Name: long}, {Metadata: map[string]string{"k": long[6:]}}} {
			if _, err := coordv1.NewSessionServiceClient(n.as("bob")).OpenSession(ctx, &coordv1.OpenSessionRequest{Who: who}); err != nil {
				t.Fatal(err)
			}
		}
		principals := func(r interface{ GetSessions() []*coordv1.Session }, err error) string {
			if err != nil {
				wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
				return "forbidden"
			}
			var all []string
			for _, s := range r.GetSessions() {
				all = append(all, s.GetWho().GetPrincipal())
			}
			return strings.Join(all, " ")
		}
		for _, c := range []struct {
			caller, principal string
			own               bool
			want              string
		}{
			{"root", "", false, "ann bob bob bob"}, {"root", "bob", false, "bob bob bob"}, {"root", "", true, ""},
			{"ann", "", true, "ann"}, {"ann", "ann", false, "ann"}, {"ann", "bob", true, "ann"},
			{"ann", "bob", false, "forbidden"}, {"ann", "", false, "forbidden"}, {"bob", "", true, "forbidden"},
		} {
			conn := n.as(c.caller)
			listed := principals(coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{Principal: c.principal, Own: c.own}))
			found := principals(coordv1.NewOverviewServiceClient(conn).SearchSessions(ctx, &coordv1.SearchSessionsRequest{Principal: c.principal, Own: c.own}))
			if listed != c.want || found != c.want {
				t.Errorf("%+v: the list has %q, and the search %q", c, listed, found)
			}
		}
		n.redisAs("bob").want(true, takeOp("apps/k", "v", 0))
		d, err := coordv1.NewInspectServiceClient(n.as("ann")).DescribeObject(ctx, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "apps/k"})
		if err != nil || d.GetDescription().GetHolders()[0].GetWho().GetPrincipal() != "bob" {
			t.Errorf("the key of a Redis client: %v, %v", d, err)
		}
	})
}
