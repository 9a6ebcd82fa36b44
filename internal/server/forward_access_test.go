package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

const accessDiffers = ": this node and the leader disagree about access control; connect to the leader, or start every node with the same --credentials-file"

// A mixedCluster is a cluster whose leader, n1, has other rules for the principal "p" than its followers.
type mixedCluster struct {
	*raftCluster
	rules    map[string]string // by node; a node without rules has no credentials file
	audited  testenv.Log       // by all nodes
	follower grpc.ClientConnInterface
}

func startMixedCluster(t *testing.T, leader, followers string) *mixedCluster {
	t.Helper()
	c := &mixedCluster{rules: map[string]string{"n1": leader, "n2": followers, "n3": followers}}
	logger := slog.New(slog.DiscardHandler)
	log, err := audit.Open(audit.Stderr, &c.audited, false, logger)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	c.raftCluster = startClusterWith(t, func(cfg *server.Config, _ *raftstore.Config) {
		if cfg.Audit = log; c.rules[cfg.NodeID] == "" {
			return
		}
		path := filepath.Join(t.TempDir(), "credentials.json")
		principals := principalJSON("p", c.rules[cfg.NodeID]) + "," + `{"certificates":["alice"],` + principalJSON("root", allRights())[1:]
		testenv.Must(t, os.WriteFile(path, []byte(`{"principals":[`+principals+`]}`), 0o600))
		cfg.Rights, err = rights.Open(path, nil, logger)
		testenv.Must(t, err)
	})
	c.electFirst()
	<-c.nodes[1].replica.Servable()
	c.follower = metadataConn{c.conns[1], []string{"authorization", "Bearer p"}}
	return c
}

func (c *mixedCluster) electFirst() {
	for leader := c.leader(); leader != 0; leader = c.leader() {
		testenv.Must(c.t, c.nodes[leader].engine.Transfer(c.t.Context(), "n1"))
		synctest.Wait()
	}
}

func (c *mixedCluster) redisAs(principal string) redisClient {
	redis := connectRedis(c.t, c.nodes[1].server)
	testenv.Must(c.t, redis.Authenticate("", principal))
	return redis
}

func shopRights() string { return ruleJSON("*", "shop/*", "read acquire", "") }

func TestFollowerAuthorizesEveryMethod(t *testing.T) {
	runEach(t, map[string]string{"lenient leader": allRights(), "leader without a file": ""}, func(t *testing.T, leader string) {
		c := startMixedCluster(t, leader, shopRights())
		for permission, methods := range methodsByPermission() {
			if permission == "none" || permission == "principal" {
				continue
			}
			for method := range strings.FieldsSeq(methods) {
				want := coordv1.Reason_REASON_FORBIDDEN
				if leader == "" && method == "InspectService/Watch" {
					want = coordv1.Reason_REASON_NO_LEADER // the stream ends before its request is read
				}
				if got := refusalOf(t, c.follower, "coord.v1."+method); got != want {
					t.Errorf("%s: the reason is %v, want %v", method, got, want)
				}
			}
		}
	})
}

func TestStricterRulesApply(t *testing.T) {
	runEach(t, map[string][2]string{
		"strict follower": {allRights(), shopRights()},
		"strict leader":   {shopRights(), allRights()},
		"same rules":      {shopRights(), shopRights()},
	}, func(t *testing.T, rules [2]string) {
		c := startMixedCluster(t, rules[0], rules[1])
		s := newStreamClient(t, coordv1.NewSessionServiceClient(c.follower), 1)
		first := s.send(lockOp("shop/a"), lockOp("billing/a"), lockOp("shop/b"))
		s.wantOutcome(first, coordv1.Code_CODE_GRANTED)
		if why := string(s.wantOutcome(first+1, coordv1.Code_CODE_FORBIDDEN).GetData()); !strings.Contains(why, "acquire on lock/billing/a") {
			t.Errorf("the denial says %q", why)
		}
		s.wantOutcome(first+2, coordv1.Code_CODE_GRANTED)
		synctest.Wait()
		if c.audited.Count(`"refused"`) != 1 || c.audited.Count("unauthenticated") != 0 {
			t.Errorf("want exactly one denial in the audit logs:\n%s", &c.audited)
		}

		root, redis := c.redisAs("root"), c.redisAs("p")
		root.want(true, takeOp("billing/k", "v", 0))
		root.want(true, takeOp("shop/root", "v", 0))
		redis.want(true, takeOp("shop/k", "v", 0))
		redis.wantError(keys.ErrForbidden, takeOp("billing/free", "v", 0))
		redis.wantError(keys.ErrForbidden, getOp("billing/k"))
		redis.wantError(keys.ErrForbidden, keyop.Op{Verb: keyop.Free, Names: []string{"shop/root"}, Match: keyop.MatchOwner})
	})
}

// A leader without a credentials file would show the usage of all clients.
func TestFollowerNoticesLeadersAccessControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startMixedCluster(t, shopRights(), shopRights())
		for _, rules := range []string{shopRights(), "", shopRights()} {
			c.rules["n1"] = rules
			c.nodes[0] = c.startNode("n1", c.crash(0).disk)
			c.electFirst()
			_, err := coordv1.NewUsageServiceClient(c.follower).GetUsage(t.Context(), &coordv1.GetUsageRequest{})
			if rules == "" {
				wantMessage(t, err, coordv1.Reason_REASON_NO_LEADER, "GetUsage"+accessDiffers)
			} else {
				testenv.Must(t, err)
			}
			root := metadataConn{c.conns[1], []string{"authorization", "Bearer root"}}
			_, err = coordv1.NewUsageServiceClient(root).GetUsage(t.Context(), &coordv1.GetUsageRequest{})
			testenv.Must(t, err)
			_, err = coordv1.NewSessionServiceClient(c.follower).Renew(t.Context(), &coordv1.RenewRequest{})
			testenv.Must(t, err)
		}
	})
}

// The follower has no credentials file. In the leader's file, the principal root has the certificate alice.
func TestCertificateNameIsNotMistakenForPrincipal(t *testing.T) {
	type test struct {
		leader, name string
		want         coordv1.Reason
	}
	runEach(t, map[string]test{
		"listed":     {shopRights(), "alice", 0},
		"not listed": {shopRights(), "root", coordv1.Reason_REASON_UNAUTHENTICATED},
		"no files":   {"", "root", 0},
	}, func(t *testing.T, test test) {
		c := startMixedCluster(t, test.leader, "")
		chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: test.name}}}
		state := tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
		ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: credentials.TLSInfo{State: state}})
		_, err := c.nodes[1].server.Call(ctx, coordv1.SessionService_ListSessions_FullMethodName, &coordv1.ListSessionsRequest{})
		if test.want == 0 {
			testenv.Must(t, err)
		} else {
			wantReason(t, err, test.want)
		}
	})
}

func TestStatusDescribesAccessControl(t *testing.T) {
	other := ruleJSON("lock", "x", "read", "")
	type test struct {
		leader string
		same   bool
	}
	runEach(t, map[string]test{
		"reordered": {other + ",\n" + shopRights(), true}, "fewer rules": {other, false}, "no file": {"", false},
	}, func(t *testing.T, test test) {
		c := startMixedCluster(t, test.leader, shopRights()+","+other)
		var got [2]string
		for i := range got {
			conn := metadataConn{c.conns[i], []string{"authorization", "Bearer p"}}
			status, err := coordv1.NewClusterServiceClient(conn).Status(t.Context(), &coordv1.StatusRequest{})
			testenv.Must(t, err)
			got[i] = status.GetAccessControl()
		}
		if (got[0] == got[1]) != test.same {
			t.Errorf("the nodes report %q", got)
		}
	})
}
