package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"coordd.dev/test/bench/fleet"
)

// A fleetResult describes one phase of a run.
type fleetResult struct {
	fleet.Counters
	clients               int
	places, lostPlaces    int    // in queues
	elections             string // the increase of the leader's term
	elapsed, allHeldAfter time.Duration
	cpu                   fleetCPU
}

type fleetCPU struct {
	nodes   [nodes]time.Duration
	workers time.Duration
}

func (c fleetCPU) minus(before fleetCPU) fleetCPU {
	for i := range c.nodes {
		c.nodes[i] -= before.nodes[i]
	}
	c.workers -= before.workers
	return c
}

// cpu returns the CPU time used so far, including that of processes that have exited.
func (r *fleetRun) cpu() (c fleetCPU, err error) {
	running := func(pid int) time.Duration {
		used, failed := cpuOf(pid)
		err = errors.Join(err, failed)
		return used
	}
	for i, n := range r.cluster.nodes {
		for _, cmd := range n.runs {
			if cmd.Process.Pid == n.PID() {
				c.nodes[i] += running(cmd.Process.Pid)
			} else {
				c.nodes[i] += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			}
		}
	}
	for _, w := range r.workers {
		c.workers += running(w.cmd.Process.Pid)
	}
	return c, err
}

type nodeFootprint struct {
	memory
	goroutines, files int
}

func (c *fleetCluster) footprints(ctx context.Context) (all [nodes]nodeFootprint, err error) {
	for i, n := range c.nodes {
		used, err1 := n.profiler.memory(ctx, n.PID())
		goroutines, err2 := n.profiler.goroutines(ctx)
		usage, err3 := n.Usage()
		all[i], err = nodeFootprint{used, goroutines, usage.Files}, errors.Join(err, err1, err2, err3)
	}
	return all, err
}

// reportMemory reports how much each node has grown since it had no clients.
func (r *fleetRun) reportMemory(ctx context.Context, empty [nodes]nodeFootprint) error {
	full, err := r.cluster.footprints(ctx)
	if err != nil {
		return err
	}
	clients := float64(r.workers.clients())
	kib := func(bytes int64) string { return fmt.Sprintf("%.0f", float64(bytes)/1024/clients) }
	each := func(n int) string { return fmt.Sprintf("%.1f", float64(n)/clients) }
	for i, f := range full {
		role, m := "follower", f.minus(empty[i].memory)
		if i == r.leader {
			role = "leader"
		}
		r.results.memory.add(r.library, role, formatCount(clients), kib(m.Heap+m.Stack), kib(m.Stack), kib(m.RSS),
			each(f.goroutines-empty[i].goroutines), each(f.files-empty[i].files))
	}
	return nil
}

// A fleetReport has the tables that -fleet prints.
type fleetReport struct{ outcomes, costs, memory, largest table }

func newFleetReport() *fleetReport {
	header := func(cells ...string) table { return table{texts: 2, rows: [][]string{cells}} }
	return &fleetReport{
		outcomes: header("outcome", "scenario", "clients", "seconds", "locks lost", "places lost", "failed calls", "elections", "all hold after s", "least lease left s", "lag ms"),
		costs:    header("per client", "scenario", "clients", "connections", "handshakes", "before renewal", "CPU ms: busiest node", "all nodes", "client"),
		memory:   header("per client", "node", "clients", "live KiB", "of it stacks", "resident KiB", "goroutines", "descriptors"),
		largest:  header("largest fleet", "scenario", "survived", "failed"),
	}
}

func (f *fleetReport) add(label []string, r fleetResult) {
	seconds := func(d time.Duration) string {
		if d == 0 {
			return ""
		}
		return fmt.Sprintf("%.1f", d.Seconds())
	}
	f.outcomes.add(slices.Concat(label, []string{
		seconds(r.elapsed), fmt.Sprint(r.Lost), fmt.Sprintf("%d of %d", r.lostPlaces, r.places), fmt.Sprint(r.Failures), r.elections,
		seconds(r.allHeldAfter), seconds(r.LeaseLeft), formatMilliseconds(r.Lag),
	})...)

	each := func(n int) string { return fmt.Sprintf("%.2f", float64(n)/float64(r.clients)) }
	ms := func(d time.Duration) string { return each(int(d.Milliseconds())) }
	var allNodes time.Duration
	for _, d := range r.cpu.nodes {
		allNodes += d
	}
	early := ""
	if r.LeaseLeft != 0 && r.allHeldAfter == 0 { // it has no meaning for new sessions
		early = each(r.EarlyHandshakes)
	}
	f.costs.add(slices.Concat(label, []string{
		each(r.Connections), each(r.Handshakes), early, ms(slices.Max(r.cpu.nodes[:])), ms(allNodes), ms(r.cpu.workers),
	})...)
}

func (f *fleetReport) print(out io.Writer) {
	for _, t := range []table{f.outcomes, f.costs, f.memory, f.largest} {
		if len(t.rows) > 1 {
			t.print(out)
		}
	}
}
