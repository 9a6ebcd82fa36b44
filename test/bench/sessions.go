package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"coordd.dev/test/daemons"
)

type sessionReport struct {
	N           int           `json:"n"`
	Connections int           `json:"connections"`
	TTL         time.Duration `json:"ttl_ns"`
	Took        time.Duration `json:"took_ns"`
	Memory      memory        `json:"memory"` // of all sessions with their streams
	// Of all sessions with a lock each, after their streams were closed.
	StateMemory memory        `json:"state_memory"`
	Watched     time.Duration `json:"watched_ns"`
	CPU         float64       `json:"cpu"`        // of the node, in processors
	ClientCPU   float64       `json:"client_cpu"` // of the holder process, in processors
	// Sessions that were lost and replaced before the process was killed; should be 0.
	Replaced     int           `json:"anew"`
	FirstExpired time.Duration `json:"first_ns"` // from SIGKILL until the first session expired
	AllFreed     time.Duration `json:"freed_ns"` // from SIGKILL until all locks were free
}

// idleGoroutines is more than a node without streams has.
const idleGoroutines = 500

// measureSessions opens the sessions, measures their renewals, lets each acquire a lock, and kills
// their process.
func (c scaleConfig) measureSessions(ctx context.Context, daemon, dir string, f *sessionReport, out io.Writer) (err error) {
	d, node, err := startNode(ctx, daemon, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Stop()) }()
	before, err := memoryOf(ctx, node)
	if err != nil {
		return err
	}
	p, opened, err := startHolderProcess(holderConfig{
		target: d.Target(), connections: c.connections, sessions: c.sessions,
		locks: c.sessions, ttl: c.ttl, seed: rand.Uint64(),
	})
	if err != nil {
		return err
	}
	defer p.kill()
	f.N, f.Connections, f.TTL, f.Took = c.sessions, c.connections, c.ttl, opened.Took
	open, err := memoryOf(ctx, node)
	if err != nil {
		return err
	}
	f.Memory = open.minus(before)
	if err := f.measureRenewals(ctx, node.PID(), p.cmd.Process.Pid, c.renewalTime); err != nil {
		return err
	}
	f.print(out)
	status, err := p.request(requestLock)
	if err != nil {
		return err
	}
	f.Replaced = status.Replaced
	if err := f.killClients(ctx, node, p, before); err != nil {
		return err
	}
	f.printExpiry(out)
	return nil
}

// measureRenewals measures how much CPU time the node and the clients spend renewing leases.
func (f *sessionReport) measureRenewals(ctx context.Context, node, clients int, d time.Duration) error {
	start := time.Now()
	before, err1 := cpuOf(node)
	clientsBefore, err2 := cpuOf(clients)
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	after, err3 := cpuOf(node)
	clientsAfter, err4 := cpuOf(clients)
	f.Watched = time.Since(start)
	f.CPU = (after - before).Seconds() / f.Watched.Seconds()
	f.ClientCPU = (clientsAfter - clientsBefore).Seconds() / f.Watched.Seconds()
	return errors.Join(err1, err2, err3, err4)
}

// killClients kills the holder process and waits until all its locks are free. As soon as the
// streams are closed, it also measures the memory that is left.
func (f *sessionReport) killClients(ctx context.Context, node *daemons.Node, p *holderProcess, before memory) error {
	start := time.Now()
	p.kill()
	measured := false
	for {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		st, err := node.Status(ctx)
		since := time.Since(start)
		switch counts := st.GetCounts(); {
		case err != nil:
			continue // the node may be too busy to answer
		case counts.GetSessions() == 0 && counts.GetHolds() == 0:
			f.AllFreed = since
			return nil
		case f.FirstExpired == 0 && counts.GetSessions() < int64(f.N):
			f.FirstExpired = since
		case f.FirstExpired == 0 && !measured && since > time.Second:
			n, err := profilerOf(node).goroutines(ctx)
			if err != nil {
				return err
			}
			if n > idleGoroutines {
				continue
			}
			left, err := memoryOf(ctx, node)
			if err != nil {
				return err
			}
			f.StateMemory, measured = left.minus(before), true
		}
	}
}

func (f *sessionReport) print(out io.Writer) {
	n := int64(f.N)
	fmt.Fprintf(out, "%d sessions of one process on %d connections, with a TTL of %v; opened in %v\n", f.N, f.Connections, f.TTL, f.Took.Round(time.Millisecond))
	fmt.Fprintf(out, "Memory for each session with its open stream: %d bytes of live heap, %d bytes of stacks, %d bytes of resident memory.\n",
		f.Memory.Heap/n, f.Memory.Stack/n, f.Memory.RSS/n)
	fmt.Fprintf(out, "Renewals during %v took %.1f%% of a processor in the node (target 10%%), and %.0f%% in the process of the clients.\n",
		f.Watched.Round(time.Second), 100*f.CPU, 100*f.ClientCPU)
}

func (f *sessionReport) printExpiry(out io.Writer) {
	fmt.Fprintf(out, "Each session acquired a lock. Before that, %d sessions were lost and replaced (should be 0).\n", f.Replaced)
	fmt.Fprintf(out, "After SIGKILL of the clients, the first session expired after %v, and the last lock was free after %v (target %v).\n",
		f.FirstExpired.Round(time.Millisecond), f.AllFreed.Round(time.Millisecond), f.TTL+time.Second)
	if f.StateMemory.Heap > 0 {
		fmt.Fprintf(out, "Memory for each session with a lock, after its stream was closed: %d bytes of live heap (target 300 + 400).\n",
			f.StateMemory.Heap/int64(f.N))
	}
}
