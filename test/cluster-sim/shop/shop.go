package shop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"coordd.dev/client"
)

// The names of the shop's objects.
const (
	Prefix      = "shop/"
	Orders      = Prefix + "orders"
	DeadLetters = Prefix + "dead"
	Uploads     = Prefix + "uploads"
	Settings    = Prefix + "settings"
	Printers    = Prefix + "printers"
	Regions     = Prefix + "regions"
	leader      = Prefix + "leader"
)

const (
	// Shards is the number of shards in the set Regions.
	Shards = 12

	// IdleTimeout is how long the shop's temporary objects outlive their last use.
	IdleTimeout = 2 * time.Second

	ordersCapacity = 4

	// Together, these uploads exceed the data that one session may hold.
	concurrentUploads = 100
	uploadSize        = 45 << 10
)

// A Shop records what its replicas do. Set the exported fields before adding a replica.
type Shop struct {
	Pace    time.Duration                           // time between two batches of orders
	Watches int                                     // number of settings watches per replica
	Failf   func(check, format string, args ...any) // reports a violation
	Notef   func(who, format string, args ...any)   // adds a line to the trace

	// The simulation can pause a process whenever it locks a mutex, so nothing else may be locked while mu is held.
	mu       sync.Mutex
	replicas []*Replica // running, oldest first
	jobs     []jobState // indexed by job ID
	setting  int        // the value that Publish stored last
	terms    map[client.Token]bool
	counts   Counts
}

type jobState struct{ sent, rejected, finished bool }

// Counts are running totals over all replicas.
type Counts struct {
	Jobs     int // jobs that were created
	Starts   int // calls of the leader's function and of shard functions
	Failures int // valid jobs and tasks that failed or were interrupted
}

type job struct {
	ID   int
	Data []byte
}

func (s *Shop) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Counts returns the current totals.
func (s *Shop) Counts() (c Counts) {
	s.locked(func() { c, c.Jobs = s.counts, len(s.jobs) })
	return c
}

func orders(c *client.Client) *client.Chan[job] {
	return client.NewChan[job](c, Orders, ordersCapacity)
}

func uploads(c *client.Client) *client.Chan[job] {
	return client.NewChan[job](c, Uploads, concurrentUploads)
}

// send creates a job. Once the cluster has accepted it, the job must finish.
func (s *Shop) send(ctx context.Context, to *client.Chan[job], size int) error {
	j := job{Data: make([]byte, size)}
	s.locked(func() { j.ID, s.jobs = len(s.jobs), append(s.jobs, jobState{}) })
	err := to.SendContext(ctx, j)
	s.locked(func() { s.jobs[j.ID].sent = err == nil })
	return err
}

// SendOrder sends one order.
func (s *Shop) SendOrder(ctx context.Context, c *client.Client) error {
	return s.send(ctx, orders(c), 0)
}

// SendUploads fills the channel Uploads with a burst of large jobs. A retry sends only those that are missing.
func (s *Shop) SendUploads(ctx context.Context, c *client.Client) error {
	queued, err := uploads(c).LenContext(ctx)
	if err != nil {
		return err
	}
	errs := make(chan error)
	for range concurrentUploads - queued {
		go func() { errs <- s.send(ctx, uploads(c), uploadSize) }()
	}
	for range concurrentUploads - queued {
		if failed := <-errs; failed != nil {
			err = failed
		}
	}
	return err
}

// Redrive returns the dead letters to the channel Orders. If the leader keeps that channel full, Redrive enlarges it
// for the next attempt.
func Redrive(ctx context.Context, c *client.Client) error {
	if err := setRetryPolicy(ctx, c); err != nil {
		return err
	}
	_, err := orders(c).Redrive(ctx, 0)
	if errors.Is(err, client.ErrBusy) {
		return errors.Join(err, ResizeOrders(ctx, c, 1000))
	}
	return err
}

// ResizeOrders changes the capacity of the channel Orders.
func ResizeOrders(ctx context.Context, c *client.Client, capacity int) error {
	return orders(c).Resize(ctx, capacity)
}

func setRetryPolicy(ctx context.Context, c *client.Client) error {
	return orders(c).SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 3, Backoff: 100 * time.Millisecond, DeadLetter: DeadLetters})
}

// Publish stores a new setting, which every watch must then report.
func (s *Shop) Publish(ctx context.Context, c *client.Client) error {
	var next int
	s.locked(func() { s.setting++; next = s.setting })
	return client.NewMap[string, int](c, Settings).StoreContext(ctx, "setting", next)
}

// WriteOff stops expecting the existing jobs to finish. Call it before an operation that may discard them.
func (s *Shop) WriteOff() {
	s.locked(func() {
		for id := range s.jobs {
			s.jobs[id].finished = true
		}
	})
}

// CheckJobs returns an error if any of the first n jobs was sent but has not finished.
func (s *Shop) CheckJobs(n int) error {
	var id int
	s.locked(func() { id = slices.IndexFunc(s.jobs[:n], func(j jobState) bool { return j.sent && !j.finished }) })
	if id >= 0 {
		return fmt.Errorf("job %d has not finished", id)
	}
	return nil
}

// CheckRoles returns an error unless there is one leader, the shards are spread evenly, all replicas are ready, and
// their watches are up to date.
func (s *Shop) CheckRoles() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	actual := map[role]client.Token{}
	for _, r := range s.replicas {
		if n, least := r.shards(), Shards/len(s.replicas); n < least || n > least+1 {
			return fmt.Errorf("%s owns %d of %d shards", r.name, n, Shards)
		}
		for role, term := range r.roles {
			if actual[role] != 0 {
				return fmt.Errorf("%v has two owners", role)
			}
			actual[role] = term
		}
	}
	for role := leaderRole; role < Shards; role++ {
		if actual[role] == 0 {
			return fmt.Errorf("%v has no owner", role)
		}
	}
	for _, r := range s.replicas {
		if r.unready != nil {
			return fmt.Errorf("%s is not ready: %w", r.name, r.unready)
		}
		if !maps.Equal(r.observed, actual) {
			return fmt.Errorf("%s observes the terms %v instead of %v", r.name, r.observed, actual)
		}
		if slices.ContainsFunc(r.settings, func(seen int) bool { return seen != s.setting }) {
			return fmt.Errorf("the watches of %s report the settings %v instead of %d", r.name, r.settings, s.setting)
		}
	}
	return nil
}

// A role is a shard number or leaderRole.
type role int

const leaderRole role = -1

func (r role) String() string {
	if r == leaderRole {
		return "the leadership"
	}
	return fmt.Sprint("shard ", int(r))
}
