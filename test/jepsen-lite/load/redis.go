package load

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	redisLock = "redis/hot"

	keyTTL      = time.Second
	constantTTL = 100 * time.Millisecond // plus twice the time of a reply; short, because the lock is unused until such a key expires
	pollTime    = 5 * time.Second        // after which most clients give up

	// sharedPeriod is how long all workers use the same value for keys that they free. A release that arrives late
	// frees the key of another worker, as in Redis, and then the keys of that period prove nothing.
	sharedPeriod = 2 * time.Second
)

// The kinds of clients that use redisLock.
const (
	kindNative   = "native"
	kindRedsync  = "redsync"
	kindPlain    = "plain"    // has a new value for each acquisition
	kindConstant = "constant" // has the value 1, and lets its key expire
	kindShared   = "shared"   // has the same value as its rivals, and frees its key in time
)

func clientKinds() []string {
	return []string{kindNative, kindRedsync, kindPlain, kindConstant, kindShared}
}

// redisWorkload takes one lock through the Redis port and with the Go client. A worker is another kind of client in
// each step. So native clients pause, which they must, because their waiters go first.
//
//	lock, unlock   see hold.go; Key is the kind of the client
//	take           all tries of one acquisition. Key is the kind; Value; N is the deadline: the time until which the
//	               client may rely on the key
//	token          Parent is the take; Found if the key was there; Token
//	extend         Parent; Found; N is the new deadline
//	free           Parent; Found
func redisWorkload() Workload {
	return Workload{
		Name: "redis", Threads: 2, TTL: time.Second,
		About: "Workers take one lock with redsync, with plain Redis commands, with values that their rivals use too, and with the " +
			"Go client. Two of them must never hold it at the same time, no key may end early, tokens must rise, and each kind " +
			"of client must get the lock.",
		Run: func(ctx context.Context, w *Worker) {
			c := newRedisClient(w)
			defer context.AfterFunc(ctx, func() { _ = c.redis.Close() })() // go-redis does not stop reading when ctx ends
			defer c.redis.Close()
			w.repeat(ctx, c.step)
		},
		Final: waitUntilFree(client.KindLock, redisLock),
		Check: checkRedis,
	}
}

// A redisClient is a worker with one connection to the Redis port of any node.
type redisClient struct {
	*Worker
	redis     *redis.Client
	replyTime time.Duration // of the last SET NX that succeeded

	// dials counts the connections. After an error of its connection, go-redis sends a command again on a new one, and
	// the first copy may still be executed at any later time.
	dials atomic.Int64
}

func newRedisClient(w *Worker) *redisClient {
	c := &redisClient{Worker: w}
	options := &redis.Options{
		Addr: "any-node", PoolSize: 1,
		Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			c.dials.Add(1)
			return w.DialRedis(ctx)
		},
	}
	if w.Rand.IntN(2) == 0 {
		options.ReadTimeout = 300 * time.Millisecond // shorter than most faults, so that many replies are lost
	}
	c.redis = redis.NewClient(options)
	return c
}

func (c *redisClient) step(ctx context.Context) {
	kinds := clientKinds()
	switch kind := kinds[c.Rand.IntN(len(kinds))]; kind {
	case kindNative:
		o := history.Op{Object: redisLock, Verb: "lock", Key: kind}
		c.acquireAndUnlock(ctx, o, c.Rand.IntN(5) == 0, c.Client.Mutex(redisLock).LockContext)
	case kindRedsync:
		c.useRedsync(ctx)
	case kindPlain:
		c.usePlainCommands(ctx)
	case kindConstant:
		c.take(ctx, kind, "1", min(constantTTL+2*c.replyTime, keyTTL).Truncate(time.Millisecond))
	case kindShared:
		if taken, ok := c.take(ctx, kind, fmt.Sprintf("period-%d", period(sharedPeriod)), keyTTL); ok {
			if sleep(ctx, c.randomTime(2*c.Pace)); history.Now() < taken.N {
				c.free(ctx, taken)
			}
		}
	}
}

// pollContext limits the tries of one acquisition. Clients rarely give up early, because the lock then waits a second
// for the place that they leave behind.
func (c *redisClient) pollContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Rand.IntN(50) == 0 {
		return c.waitContext(ctx)
	}
	return context.WithTimeout(ctx, pollTime)
}

func (c *redisClient) usePlainCommands(ctx context.Context) {
	taken, ok := c.take(ctx, kindPlain, rand.Text(), keyTTL)
	if !ok {
		return
	}
	c.keepKey(ctx, taken, func(o *history.Op) error {
		o.N = earliestEnd(o.Call, keyTTL)
		err := c.redis.Do(ctx, "SET", redisLock, taken.Value, "IFEQ", taken.Value, "PX", keyTTL.Milliseconds()).Err()
		o.Found = err == nil
		return ignoreNil(err)
	})
	c.free(ctx, taken)
}

// take polls with SET NX, and asks for the token if it gets the lock.
func (c *redisClient) take(ctx context.Context, kind, value string, ttl time.Duration) (taken *history.Op, ok bool) {
	poll, cancel := c.pollContext(ctx)
	defer cancel()
	taken, err := c.recordCautiously(history.Op{Object: redisLock, Verb: "take", Key: kind, Value: value}, func(o *history.Op) error {
		for {
			sent := history.Now()
			err := c.redis.Do(ctx, "SET", redisLock, value, "NX", "PX", ttl.Milliseconds()).Err()
			if err == nil {
				o.N, c.replyTime = earliestEnd(sent, ttl), time.Duration(history.Now()-sent)
				return nil
			}
			if sleep(poll, c.randomTime(2*c.Pace)); poll.Err() != nil {
				return fmt.Errorf("give up after the reply %w", err)
			}
		}
	})
	if err == nil {
		c.askForToken(ctx, taken)
	}
	return taken, err == nil
}

func (c *redisClient) askForToken(ctx context.Context, taken *history.Op) {
	_, _ = c.recordCautiously(history.Op{Object: redisLock, Verb: "token", Parent: taken.ID}, func(o *history.Op) error {
		token, err := c.redis.Do(ctx, "COORD.TOKEN", redisLock, taken.Value).Text()
		if err != nil {
			return ignoreNil(err)
		}
		o.Found = true
		if o.Token, err = strconv.ParseUint(token, 10, 64); err != nil {
			return fmt.Errorf("read token: %w", err)
		}
		return nil
	})
}

// keepKey works for a while, and extends the key up to two times. Now and then it keeps the key for longer than its
// first TTL.
func (c *redisClient) keepKey(ctx context.Context, taken *history.Op, extend func(o *history.Op) error) {
	pause := c.randomTime(2 * c.Pace)
	if c.Rand.IntN(50) == 0 {
		pause = keyTTL * 2 / 5
	}
	sleep(ctx, pause)
	for range c.Rand.IntN(3) {
		_, _ = c.recordCautiously(history.Op{Object: redisLock, Verb: "extend", Parent: taken.ID}, extend)
		sleep(ctx, pause)
	}
}

func (c *redisClient) free(ctx context.Context, taken *history.Op) {
	c.recordFree(taken, func() (bool, error) {
		n, err := c.redis.Do(ctx, "DELEX", redisLock, "IFEQ", taken.Value).Int()
		return n == 1, err
	})
}

// recordFree records a command that frees a key. Its outcome is unknown if go-redis may have sent it twice.
func (c *redisClient) recordFree(taken *history.Op, free func() (found bool, err error)) {
	_, _ = c.recordCautiously(history.Op{Object: redisLock, Verb: "free", Parent: taken.ID}, func(o *history.Op) (err error) {
		dials := c.dials.Load()
		if o.Found, err = free(); err == nil && c.dials.Load() != dials {
			return errors.New("the command was repeated on another connection")
		}
		return err
	})
}

func (c *redisClient) useRedsync(ctx context.Context) {
	value := rand.Text()
	mu := redsync.New(goredis.NewPool(c.redis)).NewMutex(redisLock,
		redsync.WithExpiry(keyTTL), redsync.WithDriftFactor(FastestClock-1), redsync.WithTries(1000),
		redsync.WithRetryDelayFunc(func(int) time.Duration { return c.randomTime(2 * c.Pace) }),
		redsync.WithGenValueFunc(func() (string, error) { return value, nil }))
	deadline := func() int64 {
		now := history.Now() // first, because the process may be paused between the two readings
		return now + int64(time.Until(mu.Until()))
	}
	poll, cancel := c.pollContext(ctx)
	defer cancel()
	taken, err := c.recordCautiously(history.Op{Object: redisLock, Verb: "take", Key: kindRedsync, Value: value}, func(o *history.Op) error {
		dials := c.dials.Load()
		err := mu.LockContext(poll)
		// After each refusal, redsync frees its value. If it has lost the reply to that, the command may still
		// arrive and free the key of a later try, as in Redis. Such a key gets no deadline.
		if err == nil && c.dials.Load() == dials {
			o.N = deadline()
		}
		return err
	})
	if err != nil {
		return
	}
	c.askForToken(ctx, taken)
	c.keepKey(ctx, taken, func(o *history.Op) (err error) {
		o.Found, err = mu.ExtendContext(ctx)
		o.N = deadline()
		return ignoreRefusal(err)
	})
	c.recordFree(taken, func() (bool, error) {
		found, err := mu.UnlockContext(ctx)
		return found, ignoreRefusal(err)
	})
}

// ignoreNil returns nil for the error by which go-redis reports the reply nil.
func ignoreNil(err error) error {
	if errors.Is(err, redis.Nil) {
		return nil
	}
	return err
}

// ignoreRefusal returns nil for the errors by which redsync reports that the key did not have its value.
func ignoreRefusal(err error) error {
	if _, taken := errors.AsType[*redsync.ErrTaken](err); taken || errors.Is(err, redsync.ErrLockAlreadyExpired) {
		return nil
	}
	return err
}
