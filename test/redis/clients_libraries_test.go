package redis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This file has the lockers that are Go libraries.

func dialRedis(t *testing.T, address string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: address})
	t.Cleanup(func() { testenv.Must(t, c.Close()) })
	return c
}

// answerOf turns the error of a library into an answer. The refusals are the errors that mean no.
func answerOf(err error, refusals ...error) (string, error) {
	if slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		return no, nil
	}
	return yes, err
}

func tokenOf(ctx context.Context, c *redis.Client, name, value string) (string, error) {
	answer, err := c.Do(ctx, "COORD.TOKEN", name, value).Text()
	if errors.Is(err, redis.Nil) {
		return no, nil
	}
	return answer, err
}

func withRedsync(t *testing.T, to target) locker {
	c := dialRedis(t, to.node.Redis)
	m := redsync.New(goredis.NewPool(c)).NewMutex(to.name, redsync.WithExpiry(to.ttl))
	return func(ctx context.Context, s step) (_ string, err error) {
		switch s {
		case take:
			err = m.TryLockContext(ctx)
		case token:
			return tokenOf(ctx, c, to.name, m.Value())
		case extend:
			_, err = m.ExtendContext(ctx)
		case release:
			_, err = m.UnlockContext(ctx)
		}
		if _, taken := errors.AsType[*redsync.ErrTaken](err); taken {
			return no, nil
		}
		return answerOf(err, redsync.ErrLockAlreadyExpired)
	}
}

func withRedislock(t *testing.T, to target) locker {
	c := dialRedis(t, to.node.Redis)
	var lock *redislock.Lock
	return func(ctx context.Context, s step) (_ string, err error) {
		switch s {
		case take:
			lock, err = redislock.Obtain(ctx, c, to.name, to.ttl, nil)
		case token:
			return tokenOf(ctx, c, to.name, lock.Token())
		case extend:
			err = lock.Refresh(ctx, to.ttl, nil)
		case release:
			err = lock.Release(ctx)
		}
		return answerOf(err, redislock.ErrNotObtained, redislock.ErrLockNotHeld)
	}
}

// withMutex is a native client. It waits for the lock, and renews its lease by itself.
func withMutex(t *testing.T, to target) locker {
	c, err := client.Dial(to.ctx, to.cluster.Target())
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, c.Close()) })
	var hold *client.Hold
	return func(ctx context.Context, s step) (_ string, err error) {
		switch s {
		case take:
			hold, err = c.Mutex(to.name).LockContext(ctx)
		case token:
			return strconv.FormatUint(uint64(hold.Token()), 10), nil
		case extend:
			err = hold.Err()
		case release:
			err = hold.Unlock(ctx)
		}
		return yes, err
	}
}

// testRueidislock has a test of its own, because this library makes three keys of one name, keeps their values
// to itself, and extends them in the background.
func testRueidislock(t *testing.T, b testbed) {
	newLocker := func(address string) rueidislock.Locker {
		l, err := rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption:   rueidis.ClientOption{InitAddress: []string{address}, DisableCache: true},
			KeyValidity:    time.Minute,
			ExtendInterval: 50 * time.Millisecond,
			TryNextAfter:   10 * time.Second, // also its time limit for an answer
		})
		testenv.Must(t, err)
		t.Cleanup(l.Close)
		return l
	}
	nodes := b.cluster.Nodes()
	first, second, observer := newLocker(nodes[0].Redis), newLocker(nodes[1].Redis), dialRedis(t, nodes[2].Redis)

	held, unlock, err := first.TryWithContext(b.ctx, "report")
	testenv.Must(t, err)
	if _, _, err := second.TryWithContext(b.ctx, "report"); !errors.Is(err, rueidislock.ErrNotLocked) {
		t.Fatalf("the second locker got %v, want a refusal", err)
	}
	shortest := 2 * time.Minute
	testenv.Eventually(t, func() error {
		remaining, err := observer.PTTL(b.ctx, "rueidislock:0:report").Result()
		if err != nil || remaining > shortest {
			return err
		}
		shortest = remaining
		return fmt.Errorf("the key was not extended: %v remain", remaining)
	})
	testenv.Must(t, held.Err())

	unlock()
	_, unlock, err = second.TryWithContext(b.ctx, "report")
	testenv.Must(t, err)
	unlock()
}
