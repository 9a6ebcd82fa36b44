package drill

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

// An identityDrill runs the workload with short-lived tokens and certificates.
type identityDrill struct {
	*workload
	platform *platform
	operator *client.Client // holds the lock app/queue
	waiters  []*program     // they wait for app/queue
	queue    []waitingCall  // their calls, in the original order
}

func TestIdentity(t *testing.T) {
	skipUnlessFull(t)
	testenv.Needs(t, "python3", "node")
	t.Parallel()
	s := newSite(t)
	startIdentityDrill(s, "--client-cert-auth", "--trusted-ca-file", s.path("ca.pem")).run(*expiries)
}

func TestIdentityBehindNginx(t *testing.T) {
	skipUnlessFull(t)
	testenv.Needs(t, "python3", "node")
	runBesideIdentity(t)
	s := newSite(t)
	s.startProxy()
	startIdentityDrill(s).run(max(3, *expiries/10))
}

func (d *identityDrill) run(lifetimes int) {
	d.startPrograms()

	// Each lifetime starts when the previous one ends, so it expires the token of every open stream.
	began := time.Now()
	for i := range lifetimes {
		d.write("old.token", d.platform.token(oidctest.Audience))
		expired := time.After(tokenLifetime)
		switch i {
		case lifetimes / 3:
			d.platform.issuer.RotateRSA()
		case lifetimes * 2 / 3:
			d.restartWithoutIssuer()
		}
		if i%5 == 0 {
			d.checkKept()
		}
		<-expired
		d.checkRejected(d.Nodes()[i%3].Client)
		d.checkQueue()
	}
	d.checkKept()
	d.t.Logf("%d programs survived %d expiries in %v", len(d.programs), lifetimes, time.Since(began).Round(time.Second))

	d.checkGrantOrder()
	d.checkLossWithoutTokens()
	d.checkSecrecy()
}

func startIdentityDrill(s *site, nodeFlags ...string) *identityDrill {
	t := s.t
	d := &identityDrill{workload: &workload{site: s}, platform: startPlatform(s)}
	t.Cleanup(d.closeDriver)
	for _, n := range s.Nodes() {
		n.Args = append(n.Args, "--audit-log", s.path(n.Name+"-audit.log"), "--log-level", "debug")
	}
	s.startNodes(s.coordd, nodeFlags...)
	s.awaitNodes(isReady)
	d.operator = s.dial("operator")
	t.Cleanup(func() { _ = d.operator.Close() }) // checkGrantOrder might have closed it
	_, err := d.operator.Mutex("app/queue").LockContext(t.Context())
	testenv.Must(t, err)
	return d
}

// startPrograms starts the usual programs, and makes every client hold one lock and wait for another.
func (d *identityDrill) startPrograms() {
	d.startRound()
	d.clientEnv = []string{"DRILL_LOCKS=1", "COORD_CERT=" + d.path("app.pem"), "COORD_KEY=" + d.path("app.pem")}
	d.programs = d.site.startPrograms("app", "")
	d.waiters = slices.DeleteFunc(slices.Clone(d.programs), func(p *program) bool { return !p.library })
	for _, p := range d.waiters {
		p.holds = append(slices.Clip(p.holds), "lock")
	}

	d.clientEnv = append(d.clientEnv, d.platform.githubEnvironment()...)
	lock := func(name string, command ...string) []string {
		return append([]string{d.coordctl, "lock", "--ttl", leaseTTL.String(), name, "--"}, command...)
	}
	start := func(name string, r role, command ...string) *program {
		p := d.startProgram("github-"+name, d.environment("app", d.grpcAddrs, ""), r, command...)
		d.programs = append(d.programs, p)
		return p
	}
	start("nested", role{holds: []string{"lock"}}, lock("PREFIX/outer", lock("PREFIX/lock", "sh", "-c", holdScript("lock"))...)...)
	start("get", role{prints: []string{"ROUND"}}, d.coordctl, "get", "elections", "app/primary", "-w", "-o", "json")
	d.waiters = append(d.waiters, start("waiter", role{}, lock("app/queue", "sh", "-c", "echo granted $COORD_FENCING_TOKEN")...))

	testenv.Eventually(d.t, func() error {
		if d.queue = d.readQueue(); len(d.queue) != len(d.waiters) {
			return fmt.Errorf("the waiters are %v, want %d", d.queue, len(d.waiters))
		}
		return nil
	})
	d.checkKept()
}

// A waitingCall identifies a position in a queue. A client that loses its position has to make a new call.
type waitingCall struct {
	pid     string
	session client.SessionID
	seq     uint64
}

func (d *identityDrill) readQueue() (queue []waitingCall) {
	ctx, cancel := context.WithTimeout(d.t.Context(), testenv.Patience)
	defer cancel()
	lock, err := d.operator.Describe(ctx, client.KindLock, "app/queue")
	testenv.Must(d.t, err)
	for _, w := range lock.Waiters {
		queue = append(queue, waitingCall{w.Metadata["pid"], w.Session, w.Seq})
	}
	return queue
}

func (d *identityDrill) checkQueue() {
	if queue := d.readQueue(); !slices.Equal(queue, d.queue) {
		d.t.Fatalf("the waiters changed from %v to %v", d.queue, queue)
	}
}

const tokenProbe = "--endpoints %s --token-file %s describe map app/config"

// checkRejected checks that a node rejects the old token on the first attempt.
func (d *identityDrill) checkRejected(node string) {
	if _, err := d.tryCtl(fmt.Sprintf(tokenProbe, node, "old.token")); !strings.Contains(fmt.Sprint(err), "expired") {
		d.t.Fatalf("with an expired token: got %v, want a rejection", err)
	}
}

// restartWithoutIssuer takes the issuer down for the rest of the drill. It restarts every node, so that the
// programs depend on the keys that the nodes have stored.
func (d *identityDrill) restartWithoutIssuer() {
	for _, n := range d.Nodes() {
		d.awaitSuccess(fmt.Sprintf(tokenProbe, n.Client, "app.token")) // a node without clients might not have the new key yet
	}
	d.platform.issuer.Down.Store(true)
	for _, n := range d.Nodes() {
		d.restart(n)
		d.awaitSuccess(fmt.Sprintf(tokenProbe, n.Client, "app.token"))
	}
}

// checkGrantOrder releases app/queue, and checks that the waiters acquire it in their original order.
func (d *identityDrill) checkGrantOrder() {
	byPID := map[string]*program{}
	for _, p := range d.waiters {
		byPID[strconv.Itoa(p.PID())] = p
	}
	testenv.Must(d.t, d.operator.Close())
	var tokens []uint64
	for _, call := range d.queue {
		token, err := strconv.ParseUint(byPID[call.pid].await(`^granted (\d+)\n`)[1], 10, 64)
		testenv.Must(d.t, err)
		tokens = append(tokens, token)
	}
	if !slices.IsSorted(tokens) {
		d.t.Errorf("the waiters got the fencing tokens %v, want them in ascending order", tokens)
	}
}

// checkLossWithoutTokens checks that no program has complained about an expiry so far. It then stops issuing
// tokens, and checks that every lock holder learns why it loses its lock.
func (d *identityDrill) checkLossWithoutTokens() {
	cause := subject + ".* expired"
	for _, p := range d.programs {
		if line := regexp.MustCompile(".*" + cause + ".*").FindString(readLog(d.t, &p.Process)); line != "" {
			d.t.Errorf("%s reported a routine expiry: %s", p.Name, line)
		}
	}
	d.platform.stopped.Store(true)
	for _, p := range d.programs {
		if slices.Contains(p.holds, "lock") {
			p.await("^(lock|coordctl: lock .*) lost.*" + cause)
		}
	}
}

// checkSecrecy searches a debug archive, the logs of the nodes and the output of the programs for tokens.
func (d *identityDrill) checkSecrecy() {
	d.ctl("debug --names debug.tar.gz")
	compressed, err := gzip.NewReader(strings.NewReader(d.read("debug.tar.gz")))
	testenv.Must(d.t, err)
	archive, err := io.ReadAll(compressed)
	testenv.Must(d.t, err)
	texts := map[string]string{"the debug archive": string(archive)}
	for _, p := range d.programs {
		texts[p.Name] = readLog(d.t, &p.Process)
	}
	for _, n := range d.Nodes() {
		audit := n.Name + "-audit.log"
		texts[n.Name], texts[audit] = readLog(d.t, &n.Process), d.read(audit)
		if !strings.Contains(texts[audit], subject) {
			d.t.Errorf("%s does not name the workload", audit)
		}
	}
	secrets := d.platform.secrets()
	secrets[strings.TrimSpace(d.read("operator.token"))] = true
	for name, text := range texts {
		for secret := range secrets {
			if strings.Contains(text, secret) {
				d.t.Fatalf("%s contains the secret %s", name, secret)
			}
		}
	}
}
