package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"time"

	"coordd.dev/test/daemons"
)

// grantPause lies between two locks of the clients other than Go's, as in the drivers.
const grantPause = 5 * time.Millisecond

// startOtherLoads lets Python, TypeScript and redsync use one lock each until s is closed. Each trial needs new ones:
// the clients avoid a node that has failed lately even if it leads, and the follower of redsync may become the leader.
func (b *bench) startOtherLoads(ctx context.Context, s *system, d *daemons.Cluster, leader *daemons.Node) (map[string]*load, error) {
	follower := d.Nodes()[slices.IndexFunc(d.Nodes(), func(n *daemons.Node) bool { return n != leader })]
	open := s.openRedsync(follower.Redis)
	redsync := startLoad(ctx, 1, grantPause, func(i int) mutex { return open(i, fmt.Sprint("redsync/", time.Now().UnixNano())) })
	s.onClose(redsync.stop)
	loads := map[string]*load{"redsync at a follower": redsync}
	for name, driver := range map[string]func(context.Context, build, string, string) (*exec.Cmd, error){
		"Python": b.pythonDriver, "TypeScript": b.nodeDriver,
	} {
		cmd, err := driver(ctx, build{source: b.root}, "failover", d.Target())
		if b.leavesOut(name, err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if loads[name], err = startDriverLoad(cmd); err != nil {
			return nil, err
		}
		s.onClose(loads[name].stop)
	}
	return loads, nil
}

// startDriverLoad starts a driver that writes a line for each grant, and waits for the first one.
func startDriverLoad(cmd *exec.Cmd) (*load, error) {
	c, err := startProcess(cmd)
	if err != nil {
		return nil, err
	}
	l := &load{callers: 1, end: c.kill}
	if err := c.read(new(any)); err != nil {
		return nil, errors.Join(err, l.stop())
	}
	l.running.Go(func() {
		for c.read(new(any)) == nil {
			l.recordGrant()
		}
	})
	return l, nil
}

// printClients prints how long each client takes to use the successor of a leader that has vanished.
func (r *failoverReport) printClients(b *bench) {
	fmt.Fprint(b.text, "A leader that stopped answering: ms from its successor's first commit to the next grant, median (longest).\n\n")
	t := table{texts: 1}
	t.add("client", "next grant")
	t.add("Go", summarizeStep(r.Vanished, func(o outage) time.Duration { return o.Granted - o.Committed }))
	for _, name := range slices.Sorted(maps.Keys(r.Vanished[0].Others)) {
		t.add(name, summarizeStep(r.Vanished, func(o outage) time.Duration { return o.Others[name] - o.Committed }))
	}
	t.print(b.text)
}
