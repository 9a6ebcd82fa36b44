package server_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// A securedNode is a node with a credentials file and an audit log. The token of each principal is its
// name.
type securedNode struct {
	*node
	credentialsPath string
	auditLines      *testenv.Log
	metrics         *sdkmetric.ManualReader
}

// principalJSON returns the entry of a principal in the credentials file.
func principalJSON(name, rules string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf(`{"name":%q,"tokens":[{"sha256":%q}],"rules":[%s]}`, name, hex.EncodeToString(sum[:]), rules)
}

// withQuota adds limits, such as `"maps":3`, to the entry of a principal.
func withQuota(principal, limits string) string { return `{"quota":{` + limits + `},` + principal[1:] }

// ruleJSON returns a rule for the credentials file. more is further JSON, such as `,"deny":true`.
func ruleJSON(kind, name, verbs, more string) string {
	return fmt.Sprintf(`{"kind":%q,"name":%q,"verbs":["%s"]%s}`, kind, name, strings.ReplaceAll(verbs, " ", `","`), more)
}

// allRights returns a rule that allows everything.
func allRights() string { return ruleJSON("*", "*", "admin", "") }

func (n *securedNode) writeCredentials(principals ...string) {
	n.t.Helper()
	text := `{"principals":[` + strings.Join(principals, ",") + `]}`
	if err := os.WriteFile(n.credentialsPath, []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// awaitReload returns when the node has read its credentials file again.
func awaitReload() {
	time.Sleep(time.Second)
	synctest.Wait()
}

// startSecured starts a leader that has a credentials file with these principals.
func startSecured(t *testing.T, principals ...string) *securedNode {
	t.Helper()
	return startSecuredWithQuota(t, admission.Quota{}, principals...)
}

func startSecuredWithQuota(t *testing.T, quota admission.Quota, principals ...string) *securedNode {
	t.Helper()
	n := &securedNode{node: &node{t: t}, credentialsPath: filepath.Join(t.TempDir(), "credentials.json"), auditLines: new(testenv.Log), metrics: sdkmetric.NewManualReader()}
	n.writeCredentials(principals...)
	logger := slog.New(slog.DiscardHandler)
	r, err := rights.Open(n.credentialsPath, nil, logger)
	if err != nil {
		t.Fatal(err)
	}
	log, err := audit.Open(audit.Stderr, n.auditLines, false, logger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	n.node = startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) {
		c.Rights, c.Audit, c.PerClient = r, log, quota
		c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(n.metrics))
	})
	return n
}

// as returns a connection that sends the token, and more metadata.
func (n *securedNode) as(token string, more ...string) grpc.ClientConnInterface {
	return metadataConn{n.conn, append([]string{"authorization", "Bearer " + token}, more...)}
}

func (n *securedNode) newStreamClientAs(token string, instance uint64) *streamClient {
	n.t.Helper()
	return newStreamClient(n.t, coordv1.NewSessionServiceClient(n.as(token)), instance)
}

// auditEntries returns the audit log.
func (n *securedNode) auditEntries() (out []audit.Entry) {
	n.t.Helper()
	synctest.Wait()
	for line := range strings.Lines(n.auditLines.String()) {
		var e audit.Entry
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			n.t.Fatal(err)
		}
		out = append(out, e)
	}
	return out
}

// Each op of a frame is checked by itself. A refused op does not reach the log.
func TestOpsWithoutRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("lock", "team/*", "read acquire", "")+","+ruleJSON("map", "team/*", "read", "")))
		c := n.newStreamClientAs("p", 1)
		mapOp := func(v coordv1.MapVerb) *coordv1.Op {
			return &coordv1.Op{Op: &coordv1.Op_MapOp{MapOp: &coordv1.MapOp{Name: "team/m", Verb: v, Key: []byte("k"), Codec: "json"}}}
		}
		tests := []struct {
			op   *coordv1.Op
			code coordv1.Code
		}{
			{lockOp("team/a"), coordv1.Code_CODE_GRANTED},
			{lockOp("foreign-1"), coordv1.Code_CODE_FORBIDDEN},
			{waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{lockArm("team/b"), lockArm("foreign-2")}}), coordv1.Code_CODE_FORBIDDEN},
			{waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{lockArm("foreign-3"), lockArm("team/b")}, Commit: coordv1.Commit_COMMIT_ALL}), coordv1.Code_CODE_FORBIDDEN},
			{lockOp("team/b"), coordv1.Code_CODE_GRANTED},
			{&coordv1.Op{Op: &coordv1.Op_Resize{Resize: &coordv1.Resize{Name: "foreign-4", Limit: 3}}}, coordv1.Code_CODE_FORBIDDEN},
			{&coordv1.Op{Op: &coordv1.Op_Describe{Describe: &coordv1.Describe{Kind: coordv1.Kind_KIND_LOCK, Name: "foreign-5"}}}, coordv1.Code_CODE_FORBIDDEN},
			{&coordv1.Op{Op: &coordv1.Op_CondWait{CondWait: &coordv1.CondWait{Target: 1, Name: "team/c", Lock: "team/a"}}}, coordv1.Code_CODE_FORBIDDEN},
			{mapOp(coordv1.MapVerb_MAP_VERB_LOAD), coordv1.Code_CODE_DONE},
			{mapOp(coordv1.MapVerb_MAP_VERB_STORE), coordv1.Code_CODE_FORBIDDEN},
			{endOp(5), coordv1.Code_CODE_DONE},
			{endOp(1), coordv1.Code_CODE_DONE},
		}
		var ops []*coordv1.Op
		for _, test := range tests {
			ops = append(ops, test.op)
		}
		first := c.send(ops...)
		forbidden := 0
		for i, test := range tests {
			c.wantOutcome(first+uint64(i), test.code)
			if test.code == coordv1.Code_CODE_FORBIDDEN {
				forbidden++
			}
		}
		for _, entry := range n.loggedEntries() {
			if command := string(bytes.Join(entry.Commands, nil)); strings.Contains(command, "foreign") {
				t.Errorf("a refused op is in the log: %q", command)
			}
		}
		refused := 0
		for _, e := range n.auditEntries() {
			if e.Decision == audit.Refused {
				refused++
			}
		}
		if refused != forbidden {
			t.Errorf("the audit log has %d refusals, want %d", refused, forbidden)
		}
	})
}

// A retry gets the result of the first call, even if the caller has lost the right since.
func TestRetryAfterRightWasRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("lock", "*", "acquire", "")))
		c := n.newStreamClientAs("p", 1)
		resend := func(seq uint64, name string) {
			op := lockOp(name)
			op.Seq = seq
			c.sendFrame(opsFrame(op))
		}
		c.mustLock("a")
		n.writeCredentials(principalJSON("p", ""))
		awaitReload()
		c.wantOutcome(c.send(lockOp("b")), coordv1.Code_CODE_FORBIDDEN)
		c.reattach(1)
		c.wantOutcome(1, coordv1.Code_CODE_GRANTED)
		resend(1, "a")
		c.wantOutcome(1, coordv1.Code_CODE_GRANTED)
		resend(2, "b")
		c.wantOutcome(2, coordv1.Code_CODE_OVER) // a refusal is not stored
		c.wantOutcome(c.send(endOp(1)), coordv1.Code_CODE_DONE)
	})
}

// Another principal cannot use a session, even if it knows the id, the secret and the instance.
func TestSessionBelongsToPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", allRights()), principalJSON("q", allRights()))
		c := n.newStreamClientAs("p", 1)
		c.mustLock("a")

		thief := *c
		thief.service = coordv1.NewSessionServiceClient(n.as("q"))
		_, err := thief.attach(&coordv1.Attach{SessionId: c.id})
		wantReason(t, err, coordv1.Reason_REASON_NOT_YOURS)
		thief.epoch++
		_, err = thief.attach(&coordv1.Attach{ReplacesId: c.id, ReplacesSecret: c.secret(), Ttl: durationpb.New(testTTL)})
		wantReason(t, err, coordv1.Reason_REASON_NOT_YOURS)
		for principal, want := range map[string]coordv1.Renewal{
			"q": coordv1.Renewal_RENEWAL_OVER,
			"p": coordv1.Renewal_RENEWAL_RENEWED,
		} {
			if got := renew(t, coordv1.NewSessionServiceClient(n.as(principal)), c.lease()); got[0] != want {
				t.Errorf("the renewal of %s for a session of p is %v, want %v", principal, got[0], want)
			}
		}

		owner := newUnaryClient(t, n.as("p"))
		_, err = owner.withConn(n.as("q")).lock(t.Context(), "r", "b")
		wantReason(t, err, coordv1.Reason_REASON_NOT_YOURS)
		owner.mustLock("r", "b")
		wantReason(t, owner.withConn(n.as("q")).closeSession(), coordv1.Reason_REASON_NOT_YOURS)
	})
}

// Only another node may say on whose behalf it calls. The server ignores such metadata from clients.
func TestForwardedIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ""), principalJSON("root", allRights()))
		identity := []string{"coordd-principal", "root", "coordd-address", "10.0.0.1:1", "coordd-node", "n2"}
		list := func(conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewSessionServiceClient(conn).ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
			return err
		}
		wantReason(t, list(metadataConn{n.conn, identity}), coordv1.Reason_REASON_UNAUTHENTICATED)
		wantReason(t, list(n.as("p", identity...)), coordv1.Reason_REASON_FORBIDDEN)
		wantReason(t, list(n.as("p", "authorization", "Bearer root")), coordv1.Reason_REASON_UNAUTHENTICATED)
		for _, e := range n.auditEntries() {
			if e.Principal == "root" || e.Address == "10.0.0.1:1" || e.Via != "" {
				t.Errorf("the server believed the metadata of a client: %+v", e)
			}
		}

		peer := n.dialAsNode()
		defer peer.Close()
		if err := list(metadataConn{peer, identity}); err != nil {
			t.Errorf("the server did not believe another node: %v", err)
		}
		wantReason(t, list(metadataConn{peer, []string{"coordd-principal", "stranger"}}), coordv1.Reason_REASON_UNAUTHENTICATED)
		wantReason(t, list(metadataConn{peer, []string{"authorization", "Bearer root"}}), coordv1.Reason_REASON_UNAUTHENTICATED)
		wantReason(t, list(metadataConn{peer, []string{"coordd-principal", "p", "coordd-address", "10.0.0.1:1", "coordd-node", "n2"}}),
			coordv1.Reason_REASON_FORBIDDEN)
		all := n.auditEntries()
		if e := all[len(all)-1]; e.Principal != "p" || e.Address != "10.0.0.1:1" || e.Via != "n2" {
			t.Errorf("the audit entry of a forwarded call is %+v, want p at 10.0.0.1:1 through n2", e)
		}
	})
}

// Streams end if the credentials or the rights of their client are removed.
func TestRemovedCredentialsEndStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("p", ruleJSON("*", "*", "read acquire", "")))
		c := n.newStreamClientAs("p", 1)
		watch, err := coordv1.NewInspectServiceClient(n.as("p")).Watch(t.Context(), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "a"})
		if err != nil {
			t.Fatal(err)
		}
		receiveWatch(t, watch)
		n.writeCredentials(principalJSON("p", ruleJSON("*", "*", "acquire", "")))
		awaitReload()
		c.mustLock("a")
		_, err = watch.Recv()
		wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		n.writeCredentials(principalJSON("q", ""))
		awaitReload()
		c.send(lockOp("b"))
		c.wantStreamEnd(coordv1.Reason_REASON_UNAUTHENTICATED)
	})
}

// The audit log has opened sessions and administration, but not the use of a lock.
func TestAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()))
		c := n.newStreamClientAs("root", 1)
		c.wantOutcome(c.send(&coordv1.Op{Op: &coordv1.Op_Resize{Resize: &coordv1.Resize{Name: "s", Limit: 3}}}, lockOp("a")), coordv1.Code_CODE_DONE)
		p := newUnaryClient(t, n.as("root"))
		if _, err := p.sessions.RevokeSession(t.Context(), &coordv1.RevokeSessionRequest{SessionId: p.lease.GetSessionId()}); err != nil {
			t.Fatal(err)
		}
		var got []string
		var indexes []uint64
		for _, e := range n.auditEntries() {
			got = append(got, strings.TrimSpace(e.Verb+" "+e.Resource))
			indexes = append(indexes, e.Index)
			if e.Principal != "root" || e.Decision != audit.Allowed || e.Address == "" {
				t.Errorf("the audit entry is %+v, want root, allowed, with an address", e)
			}
		}
		revoked := fmt.Sprintf("session/%016x", p.lease.GetSessionId())
		want := []string{fmt.Sprintf("session/%016x", c.id), "admin semaphore/s", revoked, "admin " + revoked}
		if !slices.Equal(got, want) {
			t.Errorf("the audit log has %q, want %q", got, want)
		}
		if !slices.IsSorted(indexes) || indexes[0] == 0 {
			t.Errorf("the log indexes of the audit entries are %v", indexes)
		}
	})
}
