package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// MapKeys is the number of keys that the callers share. A map has room for this many values of 60 KB.
const MapKeys = 8

// A Request asks a driver to run a workload once.
type Request struct {
	Workload string        `json:"workload"`
	Name     string        `json:"name"`  // of the object, or the prefix of several
	Count    int           `json:"count"` // of operations, by all callers together
	Callers  int           `json:"callers"`
	Size     int           `json:"size"`     // of an encoded element or value, in bytes; at least MinSize
	Job      time.Duration `json:"job_ns"`   // CPU time of each job
	Prefetch int           `json:"prefetch"` // for JetStream
	Profile  string        `json:"profile"`  // the file for the Go driver's CPU profile, or ""
}

// A Result is the response to a [Request].
type Result struct {
	Elapsed   time.Duration   `json:"elapsed_ns"`
	Latencies []time.Duration `json:"latencies_ns"` // only for "latency"
	Length    int             `json:"length"`       // only for "delete"
}

// A Client connects the workloads to a system. A field is nil if the system lacks those workloads.
type Client struct {
	Queue func(Request) Queue

	// Operation prepares the request's workload. Any goroutine that it starts runs in g until ctx is cancelled.
	Operation func(ctx context.Context, g *errgroup.Group, r Request) (Operation, error)
}

// An Operation is one call, or one acquisition with its release. Callers are numbered from 0.
type Operation func(ctx context.Context, caller int) error

// Serve responds to requests until the input ends or a workload fails.
func Serve(ctx context.Context, c Client, in io.Reader, out io.Writer) error {
	for requests := json.NewDecoder(in); requests.More(); {
		var r Request
		if err := requests.Decode(&r); err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		result, err := c.run(ctx, r)
		if err != nil {
			return fmt.Errorf("run %s: %w", r.Workload, err)
		}
		if err := json.NewEncoder(out).Encode(result); err != nil {
			return fmt.Errorf("write result: %w", err)
		}
	}
	return nil
}

func (c Client) run(ctx context.Context, r Request) (result Result, err error) {
	if r.Profile != "" {
		f, createErr := os.Create(r.Profile)
		if createErr != nil {
			return result, createErr
		}
		if err := pprof.StartCPUProfile(f); err != nil {
			return result, errors.Join(err, f.Close())
		}
		defer func() { pprof.StopCPUProfile(); err = errors.Join(err, f.Close()) }()
	}
	if run := queueWorkloads()[r.Workload]; run != nil && c.Queue != nil {
		return newQueueRun(c.Queue(r), r).measure(ctx, run)
	}
	if c.Operation == nil {
		return result, errors.ErrUnsupported
	}
	ctx, cancel := context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	op, err := c.Operation(ctx, g, r)
	if err == nil {
		began := time.Now()
		err = Repeat(ctx, r.Callers, r.Count, func(caller, _ int) error { return op(ctx, caller) })
		result.Elapsed = time.Since(began)
	}
	cancel()
	return result, errors.Join(err, g.Wait())
}

// Repeat calls f with each index below count, from the given number of goroutines. It stops at the first error.
func Repeat(ctx context.Context, callers, count int, f func(caller, index int) error) error {
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for caller := range callers {
		g.Go(func() error {
			for i := int(next.Add(1)) - 1; i < count && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(caller, i); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return g.Wait()
}

// Watched returns the operation of the "watch" workload. changes receives one value for each change that put causes.
func Watched(put Operation, changes <-chan struct{}) Operation {
	return func(ctx context.Context, caller int) error {
		if err := put(ctx, caller); err != nil {
			return err
		}
		return await(ctx, changes)
	}
}

func await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
