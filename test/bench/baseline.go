package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A baseline has the times that every system has to pay for.
type baseline struct {
	Sync      time.Duration `json:"sync_ns"`       // a small write with fsync
	RoundTrip time.Duration `json:"round_trip_ns"` // over TCP on loopback
}

const baselineTries = 300

// printFloor compares a lone Lock with the least that it can take: a round trip to the leader, one from there to a
// follower, and the follower's sync.
func (f *baseline) printFloor(out io.Writer, lone speed) {
	floor := 2*f.RoundTrip + f.Sync
	us := func(d time.Duration) time.Duration { return d.Round(time.Microsecond) }
	fmt.Fprintf(out, "The floor of a lone Lock is %v: two round trips of %v and a sync of %v.\n", us(floor), us(f.RoundTrip), us(f.Sync))
	fmt.Fprintf(out, "coordd's median is %v, or %.2f times the floor. Its p99 is %.1f times the median.\n\n",
		us(lone.P50), float64(lone.P50)/float64(floor), float64(lone.P99)/float64(lone.P50))
}

// measureBaseline measures on the disk of dir.
func measureBaseline(dir string) (f *baseline, err error) {
	f = &baseline{}
	if f.Sync, err = measureSync(dir); err != nil {
		return nil, err
	}
	f.RoundTrip, err = measureRoundTrip()
	return f, err
}

// measureSync returns the median time of a small write with fsync. The file has its full size from
// the beginning.
func measureSync(dir string) (time.Duration, error) {
	f, err := os.Create(filepath.Join(dir, "floor"))
	if err != nil {
		return 0, fmt.Errorf("measure synced write: %w", err)
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, 1<<20)); err != nil {
		return 0, fmt.Errorf("measure synced write: %w", err)
	}
	return medianOf(baselineTries, func(i int) error {
		if _, err := f.WriteAt(make([]byte, 256), int64(i)*256); err != nil {
			return err
		}
		return f.Sync()
	})
}

// measureRoundTrip returns the median time of a round trip of 256 bytes over TCP on loopback.
func measureRoundTrip() (time.Duration, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("measure round trip: %w", err)
	}
	defer l.Close()
	done := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, err = io.Copy(c, c)
			err = errors.Join(err, c.Close())
		}
		done <- err
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return 0, fmt.Errorf("measure round trip: %w", err)
	}
	b := make([]byte, 256)
	took, err := medianOf(baselineTries, func(int) error {
		if _, err := c.Write(b); err != nil {
			return err
		}
		_, err := io.ReadFull(c, b)
		return err
	})
	err = errors.Join(err, c.Close())
	if echo := <-done; err == nil {
		err = echo
	}
	return took, err
}

func medianOf(n int, f func(i int) error) (time.Duration, error) {
	times := make([]time.Duration, n)
	for i := range times {
		start := time.Now()
		if err := f(i); err != nil {
			return 0, err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[n/2], nil
}
