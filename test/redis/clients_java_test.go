package redis_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/daemons"
)

// This file builds the Java lockers, and checks what docs/redis.md says about their libraries.

// A jvm runs the lockers in testdata/clients/java. A config selects a library and its options, as in
// "ShedLock safeUpdate". Each locker's class lists its options.
type jvm struct{ classPath string }

// buildJava downloads the libraries and compiles the lockers.
func buildJava(t *testing.T) jvm {
	dir := t.TempDir()
	list := filepath.Join(dir, "classpath")
	mustRun(t, "mvn", "--batch-mode", "--quiet", "--file", programs+"/java/pom.xml", "dependency:build-classpath", "-Dmdep.outputFile="+list)
	jars, err := os.ReadFile(list)
	testenv.Must(t, err)
	sources, err := filepath.Glob(programs + "/java/*.java")
	testenv.Must(t, err)
	mustRun(t, append([]string{"javac", "--release", "25", "-Xlint:all", "-Werror", "-cp", string(jars), "-d", dir}, sources...)...)
	return jvm{classPath: dir + string(os.PathListSeparator) + string(jars)}
}

// mustRun runs a command and returns its output.
func mustRun(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("run %s: %v\n%s", command[0], err, out)
	}
	return string(out)
}

// command returns the command line for a JVM that is small enough to run alongside several others.
func (j jvm) command(args ...string) []string {
	return append([]string{"java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", j.classPath}, args...)
}

func (j jvm) kind(config string) kind {
	return kind{name: config, start: program(j.command("Main", config)...)}
}

func (j jvm) kinds(configs ...string) (all []kind) {
	for _, config := range configs {
		all = append(all, j.kind(config))
	}
	return all
}

// A javaHolder is a Java client that has acquired its own lock.
type javaHolder struct {
	target
	lock  locker
	rival *redis.Client // another client of the same node
}

func (j jvm) acquire(t *testing.T, b testbed, node *daemons.Node, config string, ttl time.Duration) javaHolder {
	t.Helper()
	to := target{testbed: b, node: node, name: keyPrefix + config, ttl: ttl}
	h := javaHolder{target: to, lock: j.kind(config).start(t, to), rival: dialRedis(t, node.Redis)}
	h.expect(t, take, yes)
	return h
}

func (h javaHolder) expect(t *testing.T, s step, want string) {
	t.Helper()
	if got, err := h.lock(h.ctx, s); got != want || err != nil {
		t.Fatalf("%s: %s answered %q, %v; want %q", h.name, s, got, err, want)
	}
}

func (h javaHolder) expectError(t *testing.T, s step, want string) {
	t.Helper()
	if got, err := h.lock(h.ctx, s); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%s: %s answered %q, %v; want an error with %q", h.name, s, got, err, want)
	}
}

// remaining returns the lock's TTL, which is negative if the lock is free.
func (h javaHolder) remaining(t *testing.T) time.Duration {
	t.Helper()
	ttl, err := h.rival.PTTL(h.ctx, h.name).Result()
	testenv.Must(t, err)
	return ttl
}

// loseToRival has the same effect as an expiry followed by another client's acquisition.
func (h javaHolder) loseToRival(t *testing.T) {
	t.Helper()
	testenv.Must(t, h.rival.Del(h.ctx, h.name).Err(), h.rival.SetNX(h.ctx, h.name, "rival", time.Hour).Err())
}

func (b testbed) roles(t *testing.T) (leader *daemons.Node, followers []*daemons.Node) {
	t.Helper()
	leader, err := b.cluster.Leader(b.ctx)
	testenv.Must(t, err)
	return leader, slices.DeleteFunc(slices.Clone(b.cluster.Nodes()), func(n *daemons.Node) bool { return n == leader })
}

// testExample runs the manual's Jedis example.
func (j jvm) testExample(t *testing.T, b testbed) {
	const frame = `import java.util.UUID;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.params.SetParams;
class Example { public static void main(String[] args) { %s } }`
	address := b.cluster.Nodes()[0].Redis
	host, port, _ := net.SplitHostPort(address)
	code := markdown.Read(t, "../../examples/redis/README.md").First(t, "java")
	before, after, found := strings.Cut(code, `"127.0.0.1", 7603`)
	if !found {
		t.Fatal("the example does not use the default address")
	}
	code = fmt.Sprintf("%s%q, %s%s", before, host, port, after)
	file := filepath.Join(t.TempDir(), "Example.java")
	testenv.Must(t, os.WriteFile(file, fmt.Appendf(nil, frame, code), 0o600))

	if out := mustRun(t, j.command(file)...); !regexp.MustCompile(`working with token \d+\n`).MatchString(out) {
		t.Errorf("the example printed %q", out)
	}
	if n, err := dialRedis(t, address).Exists(b.ctx, "reports/daily").Result(); n != 0 || err != nil {
		t.Errorf("after the example, EXISTS returned %d, %v; want 0", n, err)
	}
}

// testWithoutSafeUpdate lets ShedLock's default configurations compete while the leader is killed. They cannot take
// part in testOneLock: if their own node is down, Lettuce sends their DEL after it reconnects, and so releases the
// next holder's lock. Here they use the followers and a TTL that outlasts the election.
func (j jvm) testWithoutSafeUpdate(t *testing.T, b testbed) {
	b.kinds = j.kinds("ShedLock", "ShedLock reactive", "Jedis")
	leader, followers := b.roles(t)
	awaitRounds, stop := startCompeting(t, b, followers, 30*time.Second)
	defer stop()
	awaitRounds(nil)
	testenv.Must(t, leader.Kill())
	awaitRounds(leader)
}

// testLostLock checks how a late release or extension affects the next holder.
func (j jvm) testLostLock(t *testing.T, b testbed) {
	for _, c := range []struct {
		config, released string
		checksValue      bool
	}{
		{"Jedis", no, true},
		{"Spring", no, true},
		{"ShedLock safeUpdate", yes, true},
		{"ShedLock", yes, false},
		{"ShedLock reactive", yes, false},
	} {
		t.Run(c.config, func(t *testing.T) {
			h := j.acquire(t, b, b.cluster.Nodes()[0], c.config, time.Hour)
			h.loseToRival(t)
			h.expect(t, release, c.released)
			if held := h.remaining(t) > 0; held != c.checksValue {
				t.Errorf("the rival still holds the lock: %t, want %t", held, c.checksValue)
			}

			testenv.Must(t, h.rival.Del(b.ctx, h.name).Err())
			h.expect(t, take, yes)
			h.loseToRival(t)
			if c.checksValue {
				h.expect(t, extend, no)
			} else {
				h.expectError(t, extend, "SET XX cannot replace the value")
			}
		})
	}
}

// testLockAtLeastFor checks that ShedLock's extension restores the TTL, and that its release only shortens it.
func (j jvm) testLockAtLeastFor(t *testing.T, b testbed) {
	const atMost, atLeast = time.Hour, time.Hour / 2
	for _, config := range []string{"ShedLock", "ShedLock safeUpdate", "ShedLock reactive"} {
		t.Run(config, func(t *testing.T) {
			h := j.acquire(t, b, b.cluster.Nodes()[0], config+" lockAtLeastFor", atMost)
			testenv.Must(t, h.rival.Expire(b.ctx, h.name, atLeast/2).Err())
			expectTTL := func(after step, want time.Duration) {
				h.expect(t, after, yes)
				if got := h.remaining(t); (got - want).Abs() > testenv.Patience {
					t.Errorf("after %s, the TTL is %v, want about %v", after, got, want)
				}
			}
			expectTTL(extend, atMost)
			expectTTL(release, atLeast)
			h.expect(t, take, no)
		})
	}
}

// testRenewal checks that background renewal continues after the leader is killed.
func (j jvm) testRenewal(t *testing.T, b testbed) {
	const ttl = 30 * time.Second // the minimum for KeepAliveLockProvider
	leader, followers := b.roles(t)
	holders := []javaHolder{
		j.acquire(t, b, followers[0], "Spring renewal", ttl),
		j.acquire(t, b, followers[1], "ShedLock safeUpdate renewal", ttl),
	}
	testenv.Must(t, leader.Kill())
	for _, h := range holders {
		// Only a renewal can bring this TTL back down.
		testenv.Eventually(t, func() error { return h.rival.Expire(b.ctx, h.name, time.Hour).Err() })
	}
	for _, h := range holders {
		testenv.Eventually(t, func() error {
			if got := h.remaining(t); got < 0 || got > 2*ttl {
				return fmt.Errorf("%s was not renewed: its TTL is %v", h.name, got)
			}
			return nil
		})
		h.expect(t, release, yes)
		if h.remaining(t) > 0 {
			t.Errorf("%s is still held after its release", h.name)
		}
	}
}

// testPubSubLock checks that Spring's unsupported lock type fails with errors that name the alternative.
func (j jvm) testPubSubLock(t *testing.T, b testbed) {
	h := j.acquire(t, b, b.cluster.Nodes()[0], "Spring PUB_SUB_LOCK", time.Hour)
	h.expectError(t, release, "use SPIN_LOCK")
	if h.remaining(t) < 0 {
		t.Error("the failed release has freed the lock")
	}
	h.loseToRival(t)
	h.expectError(t, take, "use SPIN_LOCK")
}
