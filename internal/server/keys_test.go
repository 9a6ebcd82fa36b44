package server_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// A redisClient uses a node as a connection of its Redis port does.
type redisClient struct {
	t *testing.T
	*keys.Client
}

func connectRedis(t *testing.T, s *server.Server) redisClient {
	return redisClient{t, s.Keys().Connect("127.0.0.1:40000", nil)}
}

func takeOp(name, value string, ttl time.Duration) keyop.Op {
	return keyop.Op{Verb: keyop.Take, Names: []string{name}, Match: keyop.MatchNothing, Value: value, TTL: ttl}
}

func freeOp(name, value string) keyop.Op {
	return keyop.Op{Verb: keyop.Free, Names: []string{name}, Match: keyop.MatchValue, Compare: value}
}

func getOp(name string) keyop.Op {
	return keyop.Op{Verb: keyop.Read, Names: []string{name}, Match: keyop.MatchOwner, Reveal: true}
}

func (c redisClient) do(ctx context.Context, op keyop.Op) (k keyop.Key, err error) {
	err = c.Do(ctx, "TEST", op, func(r keyop.Result) error {
		k = r.Keys[0]
		return nil
	})
	return k, err
}

// want executes an op, and checks whether it is applied to its key.
func (c redisClient) want(applied bool, op keyop.Op) keyop.Key {
	c.t.Helper()
	k, err := c.do(c.t.Context(), op)
	if err != nil || k.Applied != applied {
		c.t.Errorf("%+v: the result is %+v with the error %v, want applied: %t", op, k, err, applied)
	}
	return k
}

func (c redisClient) wantError(want error, op keyop.Op) {
	c.t.Helper()
	if k, err := c.do(c.t.Context(), op); !errors.Is(err, want) {
		c.t.Errorf("%+v: the result is %+v with the error %v, want %v", op, k, err, want)
	}
}

func startRedisLeader(t *testing.T, options keys.Options) *node {
	n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.Keys = options })
	return n
}

func TestKeysAndNativeClientsExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startRedisLeader(t, keys.Options{})
		redis, native := connectRedis(t, n.server), n.newUnaryClient()
		first := redis.want(true, takeOp("k", "v", time.Second))
		redis.want(false, takeOp("k", "v", time.Second)) // an equal value proves nothing
		began := time.Now()
		token := native.mustLock("r1", "k")
		if waited := time.Since(began); waited != time.Second || token <= uint64(first.Token) {
			t.Errorf("the native client got token %d after %v, want one above %d after the TTL", token, waited, first.Token)
		}
		redis.want(false, takeOp("k", "v", time.Second))
		redis.want(false, keyop.Op{Verb: keyop.Free, Names: []string{"k"}, Match: keyop.MatchOwner})
		if got := keys.ForeignValue(redis.want(false, getOp("k"))); !strings.HasPrefix(got, "coordd:0000") {
			t.Errorf("the value of a native holder is %q", got)
		}
		native.mustUnlock("r1")
		redis.want(true, takeOp("k", "v", 0))
		redis.want(true, freeOp("k", "v"))
	})
}

// The session of the node ends when it is idle. The keys stay, and the next command opens another one.
func TestIdleRedisPortCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startRedisLeader(t, keys.Options{})
		redis := connectRedis(t, n.server)
		redis.want(true, takeOp("k", "v", 0))
		time.Sleep(15 * time.Second)
		entries := n.engine.numEntries()
		time.Sleep(time.Hour)
		if c := n.replica.State().Counts; c.Sessions != 0 || c.Keys != 1 || n.engine.numEntries() != entries {
			t.Errorf("an idle hour has made %d entries, and left %+v", n.engine.numEntries()-entries, c)
		}
		redis.want(true, freeOp("k", "v"))
	})
}

func TestRedisSessionIsReplacedAfterRevocation(t *testing.T) {
	for _, now := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := startRedisLeader(t, keys.Options{})
			redis := connectRedis(t, n.server)
			redis.want(true, takeOp("k", "v", 0))
			list, err := n.sessions.ListSessions(t.Context(), new(coordv1.ListSessionsRequest))
			if err != nil || len(list.GetSessions()) != 1 {
				t.Fatalf("the sessions are %v, %v; want only that of the node", list, err)
			}
			if err := n.revoke(list.GetSessions()[0].GetSessionId(), now); err != nil {
				t.Fatal(err)
			}
			for range 30 {
				redis.want(true, getOp("k"))
				time.Sleep(500 * time.Millisecond)
			}
			redis.want(true, freeOp("k", "v"))
		})
	}
}

func TestOnlyNodesMaySendKeyOps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startRedisCluster(t, keys.Options{})
		op := takeOp("k", "v", 0)
		for i, conn := range c.conns {
			claiming := coordv1.NewSessionServiceClient(metadataConn{conn, []string{"coordd-own-call", "true"}})
			stream := newStreamClient(t, claiming, uint64(i+1))
			stream.wantOutcome(stream.send(&coordv1.Op{Op: &coordv1.Op_Key{Key: op.Append(nil)}}), coordv1.Code_CODE_FORBIDDEN)
			_, err := claiming.CheckKeys(t.Context(), new(coordv1.CheckKeysRequest))
			wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		}
	})
}

// Rule R6: a take whose answer cannot be written is undone, and its repetition waits for that.
func TestUnansweredTakeIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startRedisLeader(t, keys.Options{})
		n.engine.setDelay(10 * time.Millisecond)
		var lost keyop.Key
		err := connectRedis(t, n.server).Do(t.Context(), "SET", takeOp("k", "1", 0), func(r keyop.Result) error {
			lost = r.Keys[0]
			return io.ErrClosedPipe
		})
		if !errors.Is(err, io.ErrClosedPipe) || !lost.Created {
			t.Fatalf("the take has the result %+v and the error %v", lost, err)
		}
		if again := connectRedis(t, n.server).want(true, takeOp("k", "1", 0)); again.Token <= lost.Token {
			t.Errorf("the repetition has token %d, the first take had %d", again.Token, lost.Token)
		}
		time.Sleep(time.Second)
		n.wantCounts(1, 0)
	})
}

func TestTakeOfEndedConnectionHasNoEffect(t *testing.T) {
	for _, after := range []time.Duration{0, 5, 15, 19} { // an Attach and the take need 10 ms each
		synctest.Test(t, func(t *testing.T) {
			n := startRedisLeader(t, keys.Options{})
			n.engine.setDelay(10 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), after*time.Millisecond)
			defer cancel()
			redis := connectRedis(t, n.server)
			if _, err := redis.do(ctx, takeOp("k", "1", 0)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the error is %v, want that of the connection", err)
			}
			time.Sleep(time.Second)
			n.wantCounts(0, 0)
			redis.want(true, takeOp("k", "1", 0))
			if k, err := redis.do(ctx, freeOp("k", "1")); err != nil || !k.Applied {
				t.Errorf("a client that has left cannot free its key: %+v, %v", k, err)
			}
		})
	}
}

func TestStoppingNodeUndoesTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startRedisLeader(t, keys.Options{})
		n.engine.setDelay(10 * time.Millisecond)
		_ = connectRedis(t, n.server).Do(t.Context(), "SET", takeOp("k", "1", 0), func(keyop.Result) error { return io.EOF })
		if err := n.server.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		if c := n.replica.State().Counts; c != (machine.Counts{}) {
			t.Errorf("the node has left %+v", c)
		}
	})
}

func TestUniqueValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		redis := connectRedis(t, startRedisLeader(t, keys.Options{UniqueValues: true}).server)
		first := redis.want(true, takeOp("k", "a", time.Second))
		time.Sleep(900 * time.Millisecond)
		if again := redis.want(true, takeOp("k", "a", time.Second)); again.Token != first.Token {
			t.Errorf("the repetition has token %d, want %d", again.Token, first.Token)
		}
		time.Sleep(900 * time.Millisecond) // the client counts from the repetition
		redis.want(false, takeOp("k", "b", time.Second))
		redis.want(true, keyop.Op{Verb: keyop.ExtendTo, Names: []string{"k"}, Match: keyop.MatchValue, Compare: "a", TTL: time.Minute})
		redis.want(true, takeOp("k", "a", time.Second)) // a try that was delayed on its way
		time.Sleep(59 * time.Second)
		redis.want(false, takeOp("k", "b", time.Second))
	})
}

// A leader whose disk hangs has an op whose outcome nobody knows. If it takes effect later, the node undoes it.
func TestUnknownOutcomeOfTake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startRedisLeader(t, keys.Options{})
		redis := connectRedis(t, n.server)
		redis.want(false, getOp("k"))
		revision := n.replica.Describe(lockObject("k")).Revision
		unblock := n.engine.block()
		redis.wantError(keys.ErrUnknown, takeOp("k", "1", 0))
		unblock()
		time.Sleep(time.Second)
		if d := n.replica.Describe(lockObject("k")); !d.Empty() || d.Revision != revision+2 {
			t.Errorf("the lock is %+v, want it taken and freed", d)
		}
	})
}

func TestKeysAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startRedisLeader(t, keys.Options{})
		key := connectRedis(t, old.server).want(true, takeOp("k", "v", 24*time.Hour))
		backup := saveBackup(t, old.conn)
		n := startRedisLeader(t, keys.Options{})
		if _, err := restoreBackup(t.Context(), n.conn, backup); err != nil {
			t.Fatal(err)
		}
		redis := connectRedis(t, n.server)
		redis.wantError(keys.ErrUnavailable, takeOp("other", "v", time.Second))
		time.Sleep(10 * time.Second) // the lease of the old node's session
		if k := redis.want(true, getOp("k")); k.Token != key.Token || k.Value != "v" || k.Remaining != 24*time.Hour-10*time.Second {
			t.Errorf("the restored key is %+v, before it was %+v", k, key)
		}
	})
}

func TestRightsOfRedisClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := ruleJSON("lock", "team/*", "read acquire", "")
		n := startSecured(t, principalJSON("ann", locks), principalJSON("bob", locks), principalJSON("root", allRights()),
			principalJSON("reader", ruleJSON("lock", "*", "read", "")))
		as := func(name string) redisClient {
			c := connectRedis(t, n.server)
			c.wantError(keys.ErrUnauthenticated, getOp("team/k"))
			if err := c.Authenticate("other", name); !errors.Is(err, keys.ErrWrongPassword) {
				t.Errorf("the token of %s with another user: %v", name, err)
			}
			if err := errors.Join(c.Authenticate("default", name), c.Authenticate(name, name)); err != nil {
				t.Fatal(err)
			}
			return c
		}
		ann, bob, root, reader := as("ann"), as("bob"), as("root"), as("reader")
		del := keyop.Op{Verb: keyop.Free, Names: []string{"team/k"}, Match: keyop.MatchOwner}
		ann.wantError(keys.ErrForbidden, takeOp("other", "v", 0))
		reader.wantError(keys.ErrForbidden, takeOp("team/k", "v", 0))
		ann.want(true, takeOp("team/k", "v", 0))
		bob.want(false, freeOp("team/k", "v"))
		bob.wantError(keys.ErrForbidden, del)
		if k := reader.want(false, getOp("team/k")); k.Holder != keyop.HolderOther || k.Value != "" {
			t.Errorf("another principal sees %+v", k)
		}
		root.want(true, del)
		entries := n.auditEntries()
		if e := entries[len(entries)-1]; e.Principal != "root" || e.Verb != "admin" || e.Resource != "lock/team/k" ||
			e.Decision != audit.Allowed || e.Address != "127.0.0.1:40000" || e.Index == 0 {
			t.Errorf("the last line of the audit log is %+v", e)
		}
	})
}

// Rule R15.
func TestRedlockWithSeveralAddressesIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testenv.Log)
		c := startRedisClusterWith(t, func(cfg *server.Config, _ *raftstore.Config) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) })
		const warning, random = "configure it with one address", "3q2+7w8J9Kx1aZ0pLmN4"
		for i := range c.nodes {
			c.redis(i).want(i == 0, takeOp("constant", "1", time.Minute))
			c.redis(0).want(i == 0, takeOp("repeated", random, time.Minute))
		}
		if strings.Contains(log.String(), warning) {
			t.Error("there is a warning without a reason")
		}
		for i := range c.nodes {
			c.redis(i).want(i == 0, takeOp("redlock", random, time.Minute))
		}
		if !strings.Contains(log.String(), warning) {
			t.Errorf("there is no warning in the log:\n%s", log)
		}
	})
}
