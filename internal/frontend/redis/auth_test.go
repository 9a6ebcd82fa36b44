package redis

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/testenv"
)

const (
	noAuth    = "-NOAUTH Authentication required."
	wrongPass = "-WRONGPASS invalid username-password pair or user is disabled."
)

func TestAuth(t *testing.T) {
	inBubble(t, options{credentials: true}, func(t *testing.T, n *node) {
		c := n.dial()
		for _, cmd := range n.port.commands.all {
			if cmd.access != anybody {
				c.do(cmd.name+strings.Repeat(" 1", max(cmd.arity, -cmd.arity)-1), noAuth)
			}
		}
		c.do("GET "+tieBreakerKey, noAuth)
		c.do("HELLO 3", noAuth)
		c.do("AUTH wrong-secret", wrongPass)
		c.do("AUTH alice bob-secret", wrongPass)
		c.do("HELLO 3 AUTH default wrong-secret", wrongPass)
		c.do("PING", noAuth)

		c.do("AUTH bob bob-secret", "+OK")
		c.do("GET job/1", "$-1") // the failed HELLO has not changed the protocol
		c.do("GET "+tieBreakerKey, "$-1")
		c.do("AUTH default reader-secret", "+OK")
		c.do("SET job/1 v NX", "-NOPERM ...")
		n.dial().do("HELLO 3 AUTH bob bob-secret", "%7")
		if log := n.logged(); strings.Contains(log, "-secret") {
			t.Errorf("the logs have a password:\n%s", log)
		}
	})
}

func TestRights(t *testing.T) {
	inBubble(t, options{credentials: true}, func(_ *testing.T, n *node) {
		alice, bob, reader, root := n.login("alice"), n.login("bob"), n.login("reader"), n.login("root")
		alice.do("CLIENT SETNAME billing", "+OK")
		alice.do("SET job/1 v NX EX 60", "+OK")
		alice.do("SET other v NX", "-NOPERM ...")
		alice.do("MGET job/1 other", "-NOPERM ...")
		reader.do("EXISTS job/1", ":1")
		reader.do("PEXPIRE job/1 1", "-NOPERM ...")

		// To another principal the value never matches, and is not shown.
		bob.do("GET job/1", "$...", "coordd:...:billing")
		bob.do("SET job/1 v NX GET", "$...", "coordd:...")
		bob.do("SET job/1 v XX", "$-1")
		bob.do("DELIFEQ job/1 v", ":0")
		bob.do("COORD.TOKEN job/1 v", "$-1")
		bob.do("DEL job/1", "-NOPERM ...")

		// Rules see the name of the lock, with the prefix of the database.
		alice.do("SELECT 1", "+OK")
		alice.do("SET job/1 v NX", "-NOPERM ...")

		root.do("DEL job/1", ":1")
	})
}

func TestLimitOfCalls(t *testing.T) {
	inBubble(t, options{credentials: true, perClient: admission.Quota{Calls: 1}}, func(_ *testing.T, n *node) {
		first, second := n.login("bob"), n.login("bob")
		n.engine.hold()
		first.send("SET job/1 v NX")
		synctest.Wait()
		second.do("SET job/2 v NX", "-OOM ...")
		n.engine.release()
		first.want("+OK")
		synctest.Wait() // a call counts until its reply has been written
		second.do("SET job/2 v NX", "+OK")
	})
}

func TestAuditLog(t *testing.T) {
	inBubble(t, options{credentials: true}, func(t *testing.T, n *node) {
		c := n.dial()
		for _, step := range []struct {
			command, reply string
			audited        []string
		}{
			{"GET job/1", noAuth, []string{"GET"}},
			{"AUTH wrong-secret", wrongPass, []string{"AUTH"}},
			{"AUTH bob-secret", "+OK", nil},
			{"SET other v NX", "-NOPERM ...", []string{"SET", `"bob"`, "other"}},
		} {
			before := n.logged()
			c.do(step.command, step.reply)
			added := strings.TrimPrefix(n.logged(), before)
			for _, want := range step.audited {
				if !strings.Contains(added, want) {
					t.Errorf("after %s the audit log lacks %s: %s", step.command, want, added)
				}
			}
		}
	})
}

func TestTokenExpiresOnOpenConnection(t *testing.T) {
	inBubble(t, options{credentials: true}, func(_ *testing.T, n *node) {
		c, idle := n.login("alice"), n.login("alice")
		time.Sleep(59 * time.Minute)
		c.do("SET job/1 v NX", "+OK")
		time.Sleep(time.Minute)
		c.do("DEL job/1", noAuth)
		c.do("PING", noAuth)
		c.do("AUTH alice-secret", wrongPass)
		c.do("AUTH bob-secret", "+OK")
		idle.wantEnd() // so that its client connects again, with its new token
		time.Sleep(time.Minute)
		c.do("EXISTS job/1", ":1")
	})
}

// Rule R1: rules also see the part of a key that the name of its lock leaves out.
func TestRightsForLongKeys(t *testing.T) {
	inBubble(t, options{credentials: true}, func(_ *testing.T, n *node) {
		c, bob := n.login("limited"), n.login("bob")
		for _, filler := range []string{strings.Repeat("x", 300), "\xff\n"} {
			key := func(middle string) string { return "job/" + filler + middle + filler }
			c.do("SET "+key("/open/")+" v NX", "+OK")
			c.do("SET other/"+filler+" v NX", "-NOPERM ...")
			c.do("SET "+key("/secret/")+" v NX", "-NOPERM ...")
			c.do("MGET job/1 "+key("/secret/"), "-NOPERM ...")
			bob.do("SET "+key("/shared/")+" v NX", "+OK")
			c.do("DEL "+key("/shared/"), "-NOPERM ...")
		}
		name := fmt.Sprintf("job/#%x#/prod", sha256.Sum256([]byte("job/\xff/prod")))
		c.do("SET "+name+" v NX", "-NOPERM ...")
		bob.do("SET job/\xff/prod v NX", "+OK")
		bob.do("EXISTS "+name, ":1")
	})
}

func TestLimitsBeforeAuth(t *testing.T) {
	inBubble(t, options{credentials: true}, func(t *testing.T, n *node) {
		start, large := time.Now(), "SET job/"+strings.Repeat("k", maxGreeting)+" v NX"
		stranger, known := n.dial(), n.dial()
		known.send("AUTH bob-secret", large)
		known.want("+OK", "+OK")

		stranger.do("AUTH "+strings.Repeat("p", maxGreeting), noAuth)
		time.Sleep(authTimeout / 2)
		stranger.do("AUTH wrong-secret", wrongPass) // does not give it more time
		stranger.wantEnd()
		if took := time.Since(start); took != authTimeout {
			t.Errorf("the connection was closed after %v, want %v", took, authTimeout)
		}
		time.Sleep(authTimeout)
		known.do("PING", "+PONG")
	})
}

func TestTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		ca, err := certs.NewAuthority("ca", from, to)
		testenv.Must(t, err)
		issue := func(name string, hosts ...string) []tls.Certificate {
			pair, err := ca.Issue(certs.Subject{Name: name, Hosts: hosts, NotBefore: from, NotAfter: to})
			testenv.Must(t, err)
			cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
			testenv.Must(t, err)
			return []tls.Certificate{cert}
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca.Cert)
		n := startNode(t, options{credentials: true, tls: &tls.Config{
			Certificates: issue("node", "n1"), ClientCAs: roots, ClientAuth: tls.VerifyClientCertIfGiven, SessionTicketsDisabled: true,
		}})
		dial := func(certificates []tls.Certificate) *client {
			return newClient(t, tls.Client(n.dialDuplex(), &tls.Config{RootCAs: roots, ServerName: "n1", Certificates: certificates}))
		}

		bob := dial(issue("bob"))
		bob.do("SET job/1 v NX", "+OK")
		bob.do("SET other v NX", "-NOPERM ...")
		dial(issue("stranger")).do("PING", noAuth)
		anonymous := dial(nil)
		anonymous.do("PING", noAuth)
		anonymous.do("AUTH bob-secret", "+OK")
		anonymous.do("GET job/1", "$1", "v")

		plain := n.dial()
		plain.do("PING", "-"+string(errNeedsTLS))
		plain.wantEnd()

		start := time.Now()
		n.dial().wantEnd()
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("a silent client was closed after %v, want %v", took, 30*time.Second)
		}
		time.Sleep(authTimeout)
		bob.do("DELIFEQ job/1 v", ":1") // a certificate needs no AUTH
	})
}
