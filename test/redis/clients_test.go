package redis_test

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var (
	full = flag.Bool("full", false, "also run the tests with real processes and client libraries")
	java = flag.Bool("java", false, "with -full, also test the Java libraries; requires JDK 25 and Maven 3.10")
)

// keyPrefix begins the name of any lock that a Java library might use, because ShedLock adds it to every key.
const keyPrefix = "job-lock:default:"

// A locker uses one lock through one kind of client. It does a step and answers yes or no; the step token answers
// the fencing token or no. After take has said yes, the caller ends with release. An error is an unknown outcome.
type locker func(context.Context, step) (answer string, err error)

type step string

const (
	take    step = "take"
	token   step = "token"
	extend  step = "extend"
	release step = "release"

	yes, no = "yes", "no"
)

// A kind is a kind of client.
type kind struct {
	name  string
	need  func(*testing.T) // checks that it is installed; nil if it always is
	start func(*testing.T, target) locker
}

var kinds = []kind{
	{"redis-py", needPython, program("/usr/bin/python3", "locker.py")},
	{"redsync", nil, withRedsync},
	{"redislock", nil, withRedislock},
	{"node-redlock", needNode, program("node", "locker.js", "redlock")},
	{"ioredis", needNode, program("node", "locker.js", "ioredis")},
	{"redis-cli", needCLI, withCLI},
	{"phpredis", needPHP, program("php", "locker.php")},
	{"redis-rb", needRuby, program("ruby", "locker.rb")},
	{"Mutex", nil, withMutex},
	{"coordctl", nil, withCoordctl},
}

// A testbed is a cluster of three processes, and the kinds of clients that this machine has.
type testbed struct {
	ctx      context.Context // ends a test that hangs
	cluster  *daemons.Cluster
	coordctl string
	kinds    []kind
}

// A target says which lock a locker uses. A Redis client knows only one node, and a native client all.
type target struct {
	testbed
	node *daemons.Node
	name string
	ttl  time.Duration
}

func TestClients(t *testing.T) {
	if !*full {
		t.Skip("it needs -full; run make test-redis")
	}
	logging.Disable() // go-redis would log each connection that a killed node refuses
	var installed []kind
	for _, k := range kinds {
		if k.need == nil {
			installed = append(installed, k)
			continue
		}
		t.Run("has "+k.name, func(t *testing.T) {
			k.need(t)
			installed = append(installed, k)
		})
	}
	coordd, coordctl := daemons.BuildForTest(t, daemons.CoorddPackage), daemons.BuildForTest(t, daemons.CoordctlPackage)

	timeout := 3 * time.Minute
	if *java {
		timeout = 10 * time.Minute // on a busy machine, the JVMs can take minutes to start
	}
	run := func(name string, test func(*testing.T, testbed)) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			cluster := daemons.NewForTest(t, coordd, 3)
			testenv.Must(t, cluster.ListenRedis())
			testenv.Must(t, cluster.Start(ctx))
			test(t, testbed{ctx: ctx, cluster: cluster, coordctl: coordctl, kinds: installed})
		})
	}
	if *java {
		j := buildJava(t)
		installed = append(installed, j.kinds("Jedis", "Spring", "Spring Jedis", "ShedLock safeUpdate", "ShedLock safeUpdate Jedis")...)
		run("Java example", j.testExample)
		run("Java without safeUpdate", j.testWithoutSafeUpdate)
		run("Java lost lock", j.testLostLock)
		run("Java lockAtLeastFor", j.testLockAtLeastFor)
		run("Java renewal", j.testRenewal)
		run("Java PUB_SUB_LOCK", j.testPubSubLock)
	}
	run("one lock", testOneLock)
	run("locks outlive the leader", testLocksOutliveLeader)
	run("rueidislock", testRueidislock)
	t.Run("behind HAProxy", func(t *testing.T) { testHAProxy(t, coordd, installed) })
}

// testLocksOutliveLeader lets each kind of client hold a lock of its own while the leader is killed.
func testLocksOutliveLeader(t *testing.T, b testbed) {
	nodes := b.cluster.Nodes()
	lockers, tokens := map[string]locker{}, map[string]string{}
	expect := func(name string, s step, want string) {
		t.Helper()
		if got, err := lockers[name](b.ctx, s); got != want || err != nil {
			t.Fatalf("%s: %s answered %q, %v; want %q", name, s, got, err, want)
		}
	}
	for i, k := range b.kinds {
		l := k.start(t, target{testbed: b, node: nodes[i%len(nodes)], name: keyPrefix + k.name, ttl: 5 * time.Minute})
		lockers[k.name] = l
		expect(k.name, take, yes)
		answer, err := l(b.ctx, token)
		if tokens[k.name] = answer; err != nil || answer == no {
			t.Fatalf("%s: token answered %q, %v", k.name, answer, err)
		}
	}

	leader, err := b.cluster.Leader(b.ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Kill())
	_, err = b.cluster.Leader(b.ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Start())
	testenv.Must(t, leader.AwaitReady(b.ctx))

	rival := dialRedis(t, leader.Redis)
	rivalTakes := func(name string) bool {
		taken, err := rival.SetNX(b.ctx, keyPrefix+name, "rival", time.Minute).Result()
		testenv.Must(t, err)
		return taken
	}
	for name, l := range lockers {
		testenv.Eventually(t, func() error { // its connection may have been to the killed node
			_, err := l(b.ctx, token)
			return err
		})
		expect(name, extend, yes)
		expect(name, token, tokens[name])
		if rivalTakes(name) {
			t.Fatalf("a rival has taken the lock of %s", name)
		}
		expect(name, release, yes)
		testenv.Eventually(t, func() error { // a native client may release in the background
			if !rivalTakes(name) {
				return fmt.Errorf("the lock of %s is not free", name)
			}
			return nil
		})
	}
}
