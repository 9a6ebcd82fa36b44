package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Rights are the same at the leader and at followers, and for coordctl, the Go client and JSON.
func TestRights(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := startWithRights(ctx, t, map[string]string{
		"deployer": `{"kind":"lock","name":"deploy/*","verbs":["acquire"]}`,
		"reader":   `{"kind":"*","name":"*","verbs":["read"]}`,
		"root":     `{"kind":"*","name":"*","verbs":["admin"]}`,
	})
	const (
		session      = "000000000000002a" // there is none with this id
		noRule       = "no rule for deployer allows "
		askForRights = "forbidden; ask the administrator of the credentials file"
	)
	for _, n := range c.Nodes() {
		for _, test := range []struct {
			principal string // "" sends no token
			command   string
			exitCode  int
			output    string
		}{
			{"", "get locks", 5, "no credentials"},
			{"", "status", 5, ""},
			{"", "lock deploy/a -- true", 125, "no credentials"},
			{"deployer", "status", 0, ""},
			{"deployer", "lock deploy/a -- true", 0, ""},
			{"deployer", "lock other -- true", 125, "lock other: " + askForRights + " for this right: " + noRule + "acquire on lock/other"},
			{"deployer", "send other x", 5, "send other: " + askForRights + " for this right: " + noRule + "acquire on channel/other"},
			{"deployer", "can-i acquire locks deploy/a", 0, "yes\na rule for deployer allows acquire on lock/deploy/a\nline "},
			{"deployer", "can-i --as root read lock", 5, noRule + "admin on cluster"},
			{"root", "can-i --as deployer read lock", 1, "no\n" + noRule + "read on lock/*"},
			{"root", "can-i write lock", 2, "is not a verb"},
			{"deployer", "get locks", 5, noRule + "read on lock/*"},
			{"deployer", "session revoke " + session, 5, noRule + "admin on session/" + session},
			{"reader", "get locks", 0, ""},
			{"root", "session revoke " + session, 3, ""},
		} {
			args := append([]string{"--endpoints", n.Client, "--timeout", "60"}, strings.Fields(test.command)...)
			if test.principal != "" {
				args = append([]string{"--token-file", c.tokenFile(test.principal)}, args...)
			}
			if code, out := runWhenAvailable(ctx, t, args...); code != test.exitCode || !strings.Contains(out, test.output) {
				t.Errorf("%q: coordctl %s exits with %d, want %d and %q: %s", test.principal, test.command, code, test.exitCode, test.output, out)
			}
		}
		for principal, want := range map[string]int{"": http.StatusUnauthorized, "deployer": http.StatusForbidden, "reader": http.StatusOK} {
			if got := c.listLocksOverHTTP(ctx, n, principal); got != want {
				t.Errorf("%q gets status %d for a list of locks over HTTP, want %d", principal, got, want)
			}
		}
	}
	c.testGoClient(ctx)
	c.checkAuditLog("root allowed admin session/" + session)
}

// A caller that may not read a lock cannot see its holder, but still gets the exit code of a conflict.
func TestConflictWithoutReadPermission(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := startWithRights(ctx, t, map[string]string{"deployer": `{"kind":"*","name":"deploy","verbs":["acquire"]}`})
	holder, err := client.Dial(ctx, c.Target(), client.WithCredentialsFile(c.tokenFile("deployer")), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	defer holder.Close()
	hold, err := holder.Mutex("deploy").LockContext(ctx)
	testenv.Must(t, err)
	for command, want := range map[string]int{"lock -w 2s deploy -- true": 75, "recv -w 10ms deploy": 124} {
		args := append([]string{"--token-file", c.tokenFile("deployer"), "--endpoints", c.Target(), "--timeout", "60"}, strings.Fields(command)...)
		if code, out := runWhenAvailable(ctx, t, args...); code != want || !strings.Contains(out, "the cluster did not report") {
			t.Errorf("coordctl %s exits with %d, want %d: %s", command, code, want, out)
		}
	}
	testenv.Must(t, hold.Unlock(ctx))
}

// A program whose credentials name its objects exactly can still apply a lower rate or limit than the stored one.
func TestStricterSettingsWithExactPermissions(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := startWithRights(ctx, t, map[string]string{"deployer": `{"kind":"*","name":"deploy","verbs":["acquire"]}`})
	cl, err := client.Dial(ctx, c.Target(), client.WithCredentialsFile(c.tokenFile("deployer")), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	defer cl.Close()
	const rate = 0.001
	testenv.Must(t, cl.Semaphore("deploy", 10).Acquire(ctx, 1))
	testenv.Must(t, cl.Limiter("deploy", rate, 10).Wait(ctx))

	limiter, semaphore := cl.Limiter("deploy", rate, 1), cl.Semaphore("deploy", 1)
	if first, second := limiter.Reserve().Delay(), limiter.Reserve().Delay(); first != 0 || second < time.Minute {
		t.Errorf("with a burst of 1, two reservations wait for %v and %v", first, second)
	}
	for !semaphore.TryAcquire(1) { // a slow cluster also causes false
		testenv.Must(t, ctx.Err())
	}
	if semaphore.TryAcquire(1) {
		t.Error("with a limit of 1, the program got a second permit")
	}
}

// TransferTo skips its check of the candidate if the leader may not read the election.
func TestTransferWithoutReadPermission(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := startWithRights(ctx, t, map[string]string{"deployer": `{"kind":"*","name":"deploy","verbs":["acquire"]}`})
	cl, err := client.Dial(ctx, c.Target(), client.WithCredentialsFile(c.tokenFile("deployer")), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	defer cl.Close()
	leader, err := cl.Election("deploy").Campaign(ctx, "")
	testenv.Must(t, err)
	if err := leader.TransferTo(ctx, "000000000000002a"); !errors.Is(err, client.ErrReleased) {
		t.Errorf("a transfer to an absent candidate returns %v, want a resignation", err)
	}
	_, err = cl.Election("deploy").Campaign(ctx, "")
	testenv.Must(t, err)
}

// A team needs no rights outside its prefix.
func TestTeamWithOnePrefix(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := startWithRights(ctx, t, map[string]string{
		"team-a": `{"kind":"*","name":"a/*","verbs":["read","acquire"]}`,
		"root":   `{"kind":"*","name":"*","verbs":["admin"]}`,
	})
	flags := func(principal string) []string {
		return []string{"--token-file", c.tokenFile(principal), "--endpoints", c.Target(), "--timeout", "60"}
	}
	job := exec.CommandContext(ctx, coordctlBinary(t), append(flags("team-a"), "cron", "--ttl", "1m", "1s", "a/job", "--", "sh", "-c", "echo; exec sleep 600")...)
	job.Stderr = t.Output()
	out, err := job.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, job.Start())
	defer job.Wait()
	defer job.Process.Signal(syscall.SIGTERM)
	_, err = out.Read(make([]byte, 1))
	testenv.Must(t, err)

	root, err := client.Dial(ctx, c.Target(), client.WithCredentialsFile(c.tokenFile("root")))
	testenv.Must(t, err)
	defer root.Close()
	_, err = root.Mutex("cron/a/job").TryLockContext(ctx) // the lock that all releases take
	if busy, ok := errors.AsType[*client.BusyError](err); !ok || busy.Holders[0].Principal != "team-a" {
		t.Errorf("the lock of the job: %#v", err)
	}
	for _, test := range []struct{ principal, command, want string }{
		{"team-a", "session ls", "team-a\n"},
		{"team-a", "top --once a/*", "1 session of your principal"},
		{"team-a", "describe lock cron/a/job", "team-a"},
		{"root", "session ls --principal team-a -o json", `"principal": "team-a"`},
		{"root", "explain lock cron/a/job", " as team-a"},
	} {
		code, got := runWhenAvailable(ctx, t, append(flags(test.principal), strings.Fields(test.command)...)...)
		if code != 0 || !strings.Contains(got, test.want) || strings.Contains(got, string(root.Session().ID)) {
			t.Errorf("%+v: exit %d: %s", test, code, got)
		}
	}
}

// runWhenAvailable runs coordctl, and again while it reports that the cluster does not answer. That is no
// decision about rights.
func runWhenAvailable(ctx context.Context, t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	const exitUnavailable = 6
	testenv.Eventually(t, func() error {
		cmd := exec.CommandContext(ctx, coordctlBinary(t), args...)
		out, err := cmd.CombinedOutput()
		if code, output = cmd.ProcessState.ExitCode(), string(out); code == exitUnavailable {
			return fmt.Errorf("coordctl %v: %w: %s", args, err, out)
		}
		return nil
	})
	return code, output
}

// A clusterWithRights knows principals by tokens.
type clusterWithRights struct {
	*daemons.Cluster
	t        *testing.T
	dir      string
	auditLog string // all nodes write to it
}

// startWithRights starts three nodes with a principal for each name in rules.
func startWithRights(ctx context.Context, t *testing.T, rules map[string]string) *clusterWithRights {
	t.Helper()
	c := &clusterWithRights{t: t, dir: t.TempDir()}
	c.auditLog = filepath.Join(c.dir, "audit")
	var principals []string
	for name, rule := range rules {
		token, err := exec.CommandContext(ctx, coordctlBinary(t), "token", "new", c.tokenFile(name)).Output()
		testenv.Must(t, err)
		principals = append(principals, fmt.Sprintf(`{"name":%q,"tokens":[%s],"rules":[%s]}`, name, token, rule))
	}
	file := filepath.Join(c.dir, "credentials.json")
	testenv.Must(t, os.WriteFile(file, []byte(`{"principals":[`+strings.Join(principals, ",")+`]}`), 0o600))
	c.Cluster = daemons.StartForTest(t, 3, "--credentials-file", file, "--audit-log", c.auditLog)
	return c
}

func (c *clusterWithRights) tokenFile(name string) string { return filepath.Join(c.dir, name+".token") }

// listLocksOverHTTP returns the HTTP status. It waits while the cluster has no leader.
func (c *clusterWithRights) listLocksOverHTTP(ctx context.Context, n *daemons.Node, principal string) (code int) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/v1/objects?kind=lock", nil)
	testenv.Must(c.t, err)
	if principal != "" {
		token, err := os.ReadFile(c.tokenFile(principal))
		testenv.Must(c.t, err)
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	testenv.Eventually(c.t, func() error {
		resp, err := http.DefaultClient.Do(req)
		testenv.Must(c.t, err)
		_ = resp.Body.Close()
		if code = resp.StatusCode; code == http.StatusServiceUnavailable {
			return errors.New(resp.Status)
		}
		return nil
	})
	return code
}

func (c *clusterWithRights) testGoClient(ctx context.Context) {
	t := c.t
	t.Helper()
	if _, err := client.Dial(ctx, c.Target()); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("Dial without a token returns %v", err)
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testenv.Must(t, err)
	defer log.Close()
	cl := dial(ctx, t, c.Cluster, client.WithCredentialsFile(c.tokenFile("deployer")), client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	hold := lock(ctx, t, cl, "deploy/b")
	cl.Cond("other", cl.Mutex("deploy/b")).Signal()
	testenv.Eventually(t, func() error {
		text, err := os.ReadFile(log.Name())
		if err == nil && !bytes.Contains(text, []byte(client.ErrForbidden.Error())) {
			err = fmt.Errorf("a Signal without the right logs %q", text)
		}
		return err
	})
	if _, err := cl.Mutex("other").LockContext(ctx); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("LockContext without the right returns %v", err)
	}
	if _, err := cl.LockAll(ctx, "deploy/c", "other"); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("LockAll with the right for one of two locks returns %v", err)
	}
	func() {
		defer func() {
			if err, ok := recover().(error); !ok || !errors.Is(err, client.ErrForbidden) {
				t.Errorf("Lock without the right panics with %v", err)
			}
		}()
		cl.Mutex("other").Lock()
	}()
	testenv.Must(t, hold.Err(), hold.Unlock(ctx))
}

func (c *clusterWithRights) checkAuditLog(revocation string) {
	c.t.Helper()
	data, err := os.ReadFile(c.auditLog)
	testenv.Must(c.t, err)
	found := map[string]int{}
	for line := range bytes.Lines(data) {
		var e struct{ Principal, Via, Decision, Verb, Resource string }
		if err := json.Unmarshal(line, &e); err != nil {
			c.t.Fatalf("%s: %v", line, err)
		}
		found[e.Principal+" "+e.Decision+" "+e.Verb+" "+e.Resource]++
		if e.Principal == "root" && e.Via != "" {
			found["forwarded by a follower"]++
		}
	}
	for _, want := range []string{
		"forwarded by a follower", " unauthenticated  ", "deployer refused acquire lock/other", "deployer refused read lock/*", revocation,
	} {
		if found[want] == 0 {
			c.t.Errorf("the audit log lacks %q: %v", want, found)
		}
	}
}
