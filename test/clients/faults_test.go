package clients_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	// shortTTL is for the cases that wait for one TTL or more, in seconds. It outlasts a stall of some seconds.
	shortTTL = 12.0

	// manyCalls is more than the finished calls of a session that the cluster remembers.
	manyCalls = 140
)

// A scene is what a fault case works with. The cluster is shared, so the case uses only objects whose names begin with name.
type scene struct {
	ctx      context.Context
	t        *testing.T
	language language
	name     string
	proxies  []*proxy // one for each node
	rival    *client.Client
}

func TestFaults(t *testing.T) {
	needFull(t)
	t.Parallel()
	cluster := daemons.StartForTest(t, 3)
	for name, test := range map[string]func(scene){
		"connection cut briefly":          testBriefCut,
		"connection cut past the lease":   testLongCut,
		"node goes silent":                testSilentNode,
		"process stopped past its lease":  testStoppedProcess,
		"process killed":                  testKilledProcess,
		"program blocked":                 testBlockedProgram,
		"session revoked":                 testRevokedSession,
		"answer lost":                     testLostAnswer,
		"answer lost and no node answers": testUnknownOutcome,
		"request delivered late":          testLateRequest,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachLanguage(t, func(t *testing.T, l language) {
				s := scene{ctx: testContext(t), t: t, language: l, name: t.Name()}
				s.rival = dial(s.ctx, t, cluster)
				for _, node := range cluster.Nodes() {
					s.proxies = append(s.proxies, startProxy(t, node.Client))
				}
				test(s)
			})
		})
	}
}

// connect starts a driver whose endpoints are the first proxies.
func (s scene) connect(proxies int, settings object) *driver {
	endpoints := s.proxies[0].address()
	for _, p := range s.proxies[1:proxies] {
		endpoints += "," + p.address()
	}
	return s.language.connect(s.ctx, s.t, endpoints, settings)
}

// takeOver waits until the rival has the lock, which must have a greater token than the hold of the driver.
func (s scene) takeOver(held result) {
	s.t.Helper()
	hold, err := s.rival.Mutex(s.name).LockContext(s.ctx)
	testenv.Must(s.t, err)
	if held.token() == 0 || uint64(hold.Token()) <= held.token() {
		s.t.Errorf("the rival has the token %d after %v", hold.Token(), held)
	}
}

// expectKept checks that the driver and the cluster agree that the hold has lasted, and that its release frees the lock.
func (s scene) expectKept(d *driver, held result) {
	s.t.Helper()
	s.expectHolder(held)
	d.must(ask(s.name), "ok")
	d.must(release(s.name), "ok")
	s.takeOver(held)
}

func (s scene) expectHolder(held result) client.Holder {
	s.t.Helper()
	holders := describe(s.ctx, s.t, s.rival, s.name).Holders
	if len(holders) != 1 || uint64(holders[0].Token) != held.token() {
		s.t.Fatalf("the holders are %v after %v", holders, held)
	}
	return holders[0]
}

// expectLost checks that the driver knows of the loss as soon as it is asked, and that its work is cancelled.
func (s scene) expectLost(d *driver) {
	s.t.Helper()
	d.must(ask(s.name), "lost")
	d.expect(s.name, "cancelled")
	d.must(release(s.name), "lost")
}

// makeManyCalls lets the client finish more calls than the cluster remembers of one session.
func (s scene) makeManyCalls(d *driver) {
	s.t.Helper()
	for i := range manyCalls {
		d.must(put(s.name+" other", i), "ok")
	}
}

func (s scene) awaitElement() {
	s.t.Helper()
	testenv.Eventually(s.t, func() error {
		n, err := client.NewChan[int](s.rival, s.name, capacity).LenContext(s.ctx)
		if err == nil && n == 0 {
			return fmt.Errorf("%s is empty", s.name)
		}
		return err
	})
}

func (s scene) expectOneElement() {
	s.t.Helper()
	if got := drain(s.ctx, s.t, s.rival, s.name); !slices.Equal(got, []int{7}) {
		s.t.Errorf("the queue has %v, want one 7", got)
	}
}

// The connection is away until a renewal has failed.
func testBriefCut(s scene) {
	d, p := s.connect(1, object{"ttl": shortTTL}), s.proxies[0]
	held := d.must(lock(s.name), "held")
	var failed atomic.Bool
	p.decide(func(m message) verdict {
		if failed.Load() {
			return pass
		}
		failed.Store(m.path == renewPath)
		return cut
	})
	p.server.CloseClientConnections()
	testenv.Must(s.t, pause(s.ctx, seconds(1.2*shortTTL)))
	if !failed.Load() {
		s.t.Error("no renewal has failed")
	}
	s.expectKept(d, held)
}

func testLongCut(s scene) {
	d, p := s.connect(1, object{"ttl": shortTTL}), s.proxies[0]
	held := d.must(lock(s.name), "held")
	p.disconnect()
	s.takeOver(held)
	s.expectLost(d)
	p.always(pass)
	d.must(put(s.name, 7), "ok")
	s.expectOneElement()
}

func testSilentNode(s scene) {
	d := s.connect(3, object{"ttl": shortTTL})
	held := d.must(lock(s.name), "held")
	var silent atomic.Pointer[proxy] // the node that the client uses for its next call
	for _, p := range s.proxies {
		p.decide(func(m message) verdict {
			if m.method == http.MethodPost && m.path != renewPath {
				silent.CompareAndSwap(nil, p)
			}
			if silent.Load() == p {
				return swallow
			}
			return pass
		})
	}
	d.must(put(s.name, 7), "ok")
	s.expectOneElement()
	testenv.Must(s.t, pause(s.ctx, time.Until(held.at.Add(seconds(1.5*shortTTL)))))
	s.expectKept(d, held)
}

func testStoppedProcess(s scene) {
	d := s.connect(3, object{"ttl": shortTTL})
	held := d.must(lock(s.name), "held")
	testenv.Must(s.t, d.signal(syscall.SIGSTOP))
	s.takeOver(held)
	testenv.Must(s.t, d.send(ask(s.name))) // the program asks before any timer of the client had a chance
	testenv.Must(s.t, d.signal(syscall.SIGCONT))
	d.expect("check "+s.name, "lost")
	s.expectLost(d)
}

func testKilledProcess(s scene) {
	d := s.connect(3, object{"ttl": shortTTL})
	held := d.must(lock(s.name), "held")
	testenv.Must(s.t, d.signal(syscall.SIGKILL))
	s.takeOver(held)
}

func testBlockedProgram(s scene) {
	d := s.connect(3, object{"ttl": shortTTL})
	held := d.must(lock(s.name), "held")
	d.must(object{"do": "block", "id": "block", "seconds": 2.2 * shortTTL}, "ok")
	s.expectKept(d, held)
}

func testRevokedSession(s scene) {
	d := s.connect(3, object{"ttl": shortTTL})
	held := d.must(lock(s.name), "held")
	session, err := strconv.ParseUint(string(s.expectHolder(held).Session), 16, 64)
	testenv.Must(s.t, err)
	revoke := message{path: "sessions:revoke", body: fmt.Appendf(nil, `{"session_id": "%d"}`, session)}
	answer, text, err := s.proxies[0].deliver(s.ctx, revoke)
	if err != nil || answer.StatusCode != http.StatusOK {
		s.t.Fatalf("revoke: %v %s", err, text)
	}
	d.expect(s.name, "cancelled")
	d.must(ask(s.name), "lost")
	d.must(release(s.name), "lost")
	s.takeOver(held)
}

// A put takes effect, but its answer is lost. Its repetitions fail until the client has made many other calls.
func testLostAnswer(s scene) {
	d, p := s.connect(1, object{"ttl": 60, "outage_limit": 120}), s.proxies[0]
	var first atomic.Pointer[message]
	p.decide(func(m message) verdict {
		if m.path == "channels:send" && first.CompareAndSwap(nil, &m) {
			return loseAnswer
		}
		if f := first.Load(); f != nil && bytes.Equal(m.body, f.body) {
			return cut
		}
		return pass
	})
	testenv.Must(s.t, d.send(put(s.name, 7)))
	s.awaitElement()
	s.makeManyCalls(d)
	p.always(pass)
	d.expect(s.name, "ok")
	s.expectOneElement()
}

func testUnknownOutcome(s scene) {
	d, p := s.connect(1, object{"ttl": 60, "outage_limit": 3}), s.proxies[0]
	p.decide(func(m message) verdict {
		if m.path != "channels:send" {
			return pass
		}
		p.always(cut)
		return loseAnswer
	})
	d.must(put(s.name, 7), "unknown")
	s.awaitElement()
	s.expectOneElement()
}

// The first request for a lock reaches the node long after its repetition was granted and released.
func testLateRequest(s scene) {
	d, p := s.connect(1, object{"ttl": 2 * testTimeout.Seconds()}), s.proxies[0] // the end of the lease does not help
	var late atomic.Pointer[message]
	p.decide(func(m message) verdict {
		if m.path == "locks:lock" && late.CompareAndSwap(nil, &m) {
			return cut
		}
		return pass
	})
	held := d.must(lock(s.name), "held")
	d.must(release(s.name), "ok")
	s.makeManyCalls(d)
	answer, text, err := p.deliver(s.ctx, *late.Load())
	testenv.Must(s.t, err)
	if answer.StatusCode == http.StatusOK {
		s.t.Fatalf("the late request has got the lock: %s", text)
	}
	s.takeOver(held)
}
