package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	"coordd.dev/test/bench/loop"
)

// A stall may delay only one call of each caller. So stalls have to be this frequent to show in the 99th percentile.
const stallTime, betweenStalls = 40 * time.Millisecond, 25 * time.Millisecond

// measureFollowers measures each build while its followers are healthy, while they stall in turn, and while one is down.
func (b *bench) measureFollowers(ctx context.Context) error {
	err := b.inRounds(ctx, func(s *system, clusters []*cluster) error {
		for _, state := range []struct {
			name  string
			begin func(*subject) error
		}{
			{"healthy", func(*subject) error { return nil }},
			{"one stalls", (*subject).stallFollowers},
			{"one is down", (*subject).killFollower},
		} {
			var subjects []*subject
			for _, c := range clusters {
				u := c.goClient(ctx, s, state.name, "awaited")
				if err := state.begin(u); err != nil {
					return err
				}
				subjects = append(subjects, u)
			}
			for _, w := range []loop.Workload{ownLocks(1), ownLocks(8)} {
				if err := b.takeTurns(ctx, &b.report.Followers, subjects, w); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err == nil {
		b.report.Followers.printTables(b.text, "followers", commandsColumn())
	}
	return err
}

// stallFollowers makes one follower after the other stall during the turns of the subject.
func (u *subject) stallFollowers() error {
	run, stalls := u.run, 0
	stall := func(ctx context.Context) (err error) {
		for ; err == nil && sleepUnlessDone(ctx, betweenStalls); stalls++ {
			n := u.cluster.followers[stalls%len(u.cluster.followers)]
			err = n.Signal(syscall.SIGSTOP)
			sleepUnlessDone(ctx, stallTime)
			err = errors.Join(err, n.Signal(syscall.SIGCONT))
		}
		return err
	}
	u.run = func(ctx context.Context, r loop.Request) (loop.Sample, error) {
		stalling, stop := context.WithCancel(ctx)
		stopped := make(chan error)
		go func() { stopped <- stall(stalling) }()
		sample, err := run(ctx, r)
		stop()
		return sample, errors.Join(err, <-stopped)
	}
	return nil
}

func (u *subject) killFollower() error {
	n := u.cluster.followers[0]
	u.cluster.followers = u.cluster.followers[1:]
	return n.Kill()
}

// sleepUnlessDone reports whether the time has passed before ctx ended.
func sleepUnlessDone(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
