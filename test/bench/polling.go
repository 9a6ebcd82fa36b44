package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/daemons"
)

const (
	polledLock  = "polled"
	numPollers  = 1000
	tryInterval = 100 * time.Millisecond // average pause between two tries of a poller
	pollWarm    = 2 * time.Second        // in which the pollers connect and get their places
	pollTime    = 5 * time.Second

	shortTTL        = 2 * time.Second // of the holder's key, and of the native sessions
	renewedSessions = 10
)

// A pollingResult says what clients that poll a held lock cost the cluster.
type pollingResult struct {
	Queue      bool          `json:"queue"`
	Pollers    int           `json:"pollers"`
	Elapsed    time.Duration `json:"elapsed_ns"`
	Tries      int64         `json:"tries"`
	Places     int64         `json:"places"`   // in the queue at the end
	Entries    int64         `json:"entries"`  // that were added to the log
	Commands   int64         `json:"commands"` // in these entries
	Renewals   renewalTimes  `json:"renewals"`
	Extensions renewalTimes  `json:"extensions"`
}

// renewalTimes say how long the renewals of leases took. None has failed.
type renewalTimes struct {
	N       int           `json:"n"`
	P50     time.Duration `json:"p50_ns"`
	Longest time.Duration `json:"longest_ns"`
}

// measurePolling measures the log and the renewals while a Redis client holds a lock, without pollers and with them.
func (b *bench) measurePolling(ctx context.Context) error {
	err := b.withAndWithoutQueue(ctx, func(d *daemons.Cluster, queue bool) error {
		for _, pollers := range []int{0, numPollers} {
			b.progress("%d clients poll a held lock, queue %s", pollers, onOff(queue))
			r := pollingResult{Queue: queue, Pollers: pollers}
			if err := r.measure(ctx, d); err != nil {
				return err
			}
			b.report.RedisPolling = append(b.report.RedisPolling, r)
		}
		return nil
	})
	if err == nil {
		b.printPolling()
	}
	return err
}

// measure returns an error if a lease was lost, or a poller got the lock.
func (r *pollingResult) measure(ctx context.Context, d *daemons.Cluster) error {
	leader, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient(leader.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return fmt.Errorf("connect to %s: %w", leader.Name, err)
	}
	defer conn.Close()
	holder := redis.NewClient(&redis.Options{Addr: leader.Redis})
	defer holder.Close()
	lock := fmt.Sprintf("%s/%d", polledLock, r.Pollers)
	if err := holder.Do(ctx, "SET", lock, "holder", "NX", "PX", shortTTL.Milliseconds()).Err(); err != nil {
		return fmt.Errorf("take the lock: %w", err)
	}

	load := newPollingLoad(ctx)
	var extensions, renewals latencyLog
	load.repeat(&extensions, func(ctx context.Context) error {
		if err := holder.Do(ctx, "SET", lock, "holder", "IFEQ", "holder", "PX", shortTTL.Milliseconds()).Err(); err != nil {
			return fmt.Errorf("extend the key of the holder: %w", err)
		}
		return nil
	})
	for range renewedSessions {
		load.repeat(&renewals, sessionRenewer(coordv1.NewSessionServiceClient(conn)))
	}
	for i := range r.Pollers {
		load.poll(d.Nodes()[i%nodes].Redis, lock, i%2 == 0)
	}
	time.Sleep(pollWarm)

	before, err1 := logSizeOf(ctx, leader)
	tries, began := load.tries.Load(), time.Now()
	time.Sleep(pollTime)
	r.Tries, r.Elapsed = load.tries.Load()-tries, time.Since(began)
	after, err2 := logSizeOf(ctx, leader)
	status, err3 := leader.Status(ctx)
	r.Entries, r.Commands, r.Places = after.entries-before.entries, after.commands-before.commands, status.GetCounts().GetWaiters()
	r.Renewals, r.Extensions = renewals.since(began), extensions.since(began)
	return errors.Join(load.stop(), err1, err2, err3)
}

// sessionRenewer returns a function that opens a session when it is first called, and renews it after that.
func sessionRenewer(sessions coordv1.SessionServiceClient) func(ctx context.Context) error {
	var lease *coordv1.Lease
	return func(ctx context.Context) error {
		if lease == nil {
			opened, err := sessions.OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(shortTTL)})
			lease = opened.GetLease()
			return err
		}
		renewed, err := sessions.Renew(ctx, &coordv1.RenewRequest{Leases: []*coordv1.Lease{lease}})
		if err == nil && !slices.Equal(renewed.GetRenewals(), []coordv1.Renewal{coordv1.Renewal_RENEWAL_RENEWED}) {
			return fmt.Errorf("a native session was lost: %v", renewed.GetRenewals())
		}
		return err
	}
}

// A pollingLoad owns the goroutines that poll and renew. The first error ends all of them.
type pollingLoad struct {
	ctx    context.Context //nolint:containedctx // it is the lifetime of the goroutines
	cancel context.CancelCauseFunc
	all    sync.WaitGroup
	tries  atomic.Int64
}

var errStopped = errors.New("the measurement is over")

func newPollingLoad(ctx context.Context) *pollingLoad {
	l := &pollingLoad{}
	l.ctx, l.cancel = context.WithCancelCause(ctx)
	return l
}

// stop ends the goroutines, and returns the first error that they had before.
func (l *pollingLoad) stop() error {
	l.cancel(errStopped)
	l.all.Wait()
	if err := context.Cause(l.ctx); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

// pause waits for d and reports whether the workload is still running.
func (l *pollingLoad) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-l.ctx.Done():
		return false
	}
}

// repeat calls renew three times in each shortTTL, as the Go client does.
func (l *pollingLoad) repeat(log *latencyLog, renew func(context.Context) error) {
	l.all.Go(func() {
		for next := rand.N(shortTTL / 3); l.pause(next); {
			start := time.Now()
			if err := renew(l.ctx); err != nil {
				l.cancel(err)
				return
			}
			log.add(start)
			next = shortTTL/3 - time.Since(start)
		}
	})
}

// poll starts a client with a connection of its own that tries to take a lock, always with the same value. redsync
// sends its release script after each refusal; the other clients send only SET NX.
func (l *pollingLoad) poll(address, lock string, withRedsync bool) {
	l.all.Go(func() {
		c := redis.NewClient(&redis.Options{Addr: address, PoolSize: 1, ReadBufferSize: 1 << 10, WriteBufferSize: 1 << 10})
		defer c.Close()
		value := strconv.FormatInt(rand.Int64N(math.MaxInt64), 36)
		mu := redsync.New(goredis.NewPool(c)).NewMutex(lock,
			redsync.WithExpiry(time.Minute), redsync.WithGenValueFunc(func() (string, error) { return value, nil }))
		for next := rand.N(pollWarm / 2); l.pause(next); next = withJitter(tryInterval) {
			var err error
			if withRedsync {
				err = mu.TryLockContext(l.ctx)
			} else {
				err = c.Do(l.ctx, "SET", lock, value, "NX", "PX", time.Minute.Milliseconds()).Err()
			}
			_, taken := errors.AsType[*redsync.ErrTaken](err)
			switch {
			case taken, errors.Is(err, redis.Nil):
				l.tries.Add(1)
			case err == nil:
				l.cancel(errors.New("a poller got the lock of the holder"))
			default:
				l.cancel(fmt.Errorf("poll: %w", err))
			}
		}
	})
}

// A latencyLog has the operations of several goroutines.
type latencyLog struct {
	mu  sync.Mutex
	ops []timedOp
}

type timedOp struct {
	start time.Time
	took  time.Duration
}

// add adds an operation that ends now.
func (l *latencyLog) add(start time.Time) {
	op := timedOp{start, time.Since(start)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, op)
}

// since summarizes the operations that began after t.
func (l *latencyLog) since(t time.Time) renewalTimes {
	l.mu.Lock()
	defer l.mu.Unlock()
	var took []time.Duration
	for _, op := range l.ops {
		if op.start.After(t) {
			took = append(took, op.took)
		}
	}
	if len(took) == 0 {
		return renewalTimes{}
	}
	slices.Sort(took)
	return renewalTimes{N: len(took), P50: took[len(took)/2], Longest: took[len(took)-1]}
}

func (b *bench) printPolling() {
	t := table{texts: 1}
	t.add("queue", "pollers", "tries/s", "places", "log entries/s", "commands/s", "renewal ms", "extension ms")
	for _, r := range b.report.RedisPolling {
		rate := func(n int64) string { return formatCount(float64(n) / r.Elapsed.Seconds()) }
		times := func(t renewalTimes) string {
			return formatMilliseconds(t.P50) + " (" + formatMilliseconds(t.Longest) + ")"
		}
		t.add(onOff(r.Queue), formatCount(float64(r.Pollers)), rate(r.Tries), formatCount(float64(r.Places)),
			rate(r.Entries), rate(r.Commands), times(r.Renewals), times(r.Extensions))
	}
	fmt.Fprintf(b.text, "Clients poll a held lock every %v. Its holder and %d native sessions renew leases of %v, and none was lost. "+
		"The times are the median and (longest).\n\n", tryInterval, renewedSessions, shortTTL)
	t.print(b.text)
}
