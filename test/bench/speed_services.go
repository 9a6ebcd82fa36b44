package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"coordd.dev/test/bench/workload"
	"coordd.dev/test/daemons"
)

// peerDriverCommand is the first argument of the process that runs workloads with a peer's Go client.
const peerDriverCommand = "peer-driver"

// services starts the clusters of the part "speed" on demand. They run until close is called.
type services struct {
	*bench
	system
	running map[serviceKey]*service
}

type serviceKey struct {
	system, build string
	largeState    bool // such a cluster is separate, because its snapshots would slow down other workloads
}

// A service is a running cluster of coordd or a peer, with its drivers.
type service struct {
	name      string
	build     build  // whose clients are used
	address   string // for clients; the leader's, or for coordd all addresses
	processes []*daemons.Process
	drivers   map[string]runner // by client

	coordd *daemons.Cluster // nil for peers
	leader *daemons.Node    // of coordd, as of the last call of counters
	etcd   *daemons.Etcd    // nil for other systems
}

// entrants returns the selected systems of a case, except for those whose client is not installed.
func (s *services) entrants(ctx context.Context, c speedCase, object string) (entrants []*entrant, err error) {
	for _, system := range s.systemsOf(c) {
		builds := s.builds
		if system != coorddSystem {
			builds = []build{{source: s.root}}
		}
		for _, of := range builds {
			e := &entrant{speedCase: c, row: &speedRow{Case: c.String(), System: system, Build: of.name}, request: workload.Request{
				Workload: c.workload, Name: object, Count: min(c.callers, backlogBytes/(c.size+elementOverhead)),
				Callers: c.callers, Size: c.size, Job: c.job, Prefetch: defaultPrefetch,
			}}
			key := serviceKey{system, of.name, c.needsLargeState()}
			if system == jetStream5000 {
				key.system, e.request.Prefetch = jetStreamSystem, largePrefetch
			}
			if e.service, err = s.service(ctx, key, of); err != nil {
				return nil, fmt.Errorf("start %s: %w", key.system, err)
			}
			if e.run, err = s.driver(ctx, e.service, c.client); s.leavesOut(system+", "+c.String(), err) {
				continue
			} else if err != nil {
				return nil, err
			}
			if e.setUp, err = s.driver(ctx, e.service, viaGo); err != nil {
				return nil, err
			}
			entrants = append(entrants, e)
		}
	}
	return entrants, nil
}

func (s *services) service(ctx context.Context, key serviceKey, of build) (*service, error) {
	if v := s.running[key]; v != nil {
		return v, nil
	}
	v, err := s.startService(ctx, &s.system, key.system, of, nil)
	if err == nil && key.largeState {
		s.progress("filling %s %s", key.system, key.build)
		err = s.fillState(ctx, v)
	}
	s.running[key] = v
	return v, err
}

// startService starts a cluster that runs until owner is closed. If seed is not nil, it creates the data of etcd's members.
func (b *bench) startService(ctx context.Context, owner *system, name string, of build, seed func(*daemons.EtcdMember) error) (v *service, err error) {
	dir, err := b.newDir(name)
	if err != nil {
		return nil, err
	}
	owner.onClose(func() error { return os.RemoveAll(dir) })
	switch name {
	case jetStreamSystem:
		v, err = owner.startJetStream(ctx, b.natsServer, dir)
	case etcdSystem:
		v, err = owner.startEtcdService(ctx, b.etcd, dir, seed)
	default:
		v, err = owner.startCoorddService(ctx, of.coordd, dir)
	}
	if err != nil {
		return nil, err
	}
	v.name, v.build, v.drivers = name, of, map[string]runner{}
	return v, v.findLeader(ctx)
}

func (s *system) startEtcdService(ctx context.Context, binary, dir string, seed func(*daemons.EtcdMember) error) (*service, error) {
	e, err := daemons.NewEtcd(binary, dir, nodes, etcdDefaults()...)
	if err != nil {
		return nil, err
	}
	s.onClose(e.Stop)
	v := &service{etcd: e}
	for _, m := range e.Members() {
		v.processes = append(v.processes, &m.Process)
	}
	if seed != nil {
		if err := inParallel(nodes, func(i int) error { return seed(e.Members()[i]) }); err != nil {
			return nil, err
		}
	}
	return v, e.Start(ctx)
}

// startCoorddService waits until the cluster has reached its latest state machine version, on which features depend.
func (s *system) startCoorddService(ctx context.Context, binary, dir string) (*service, error) {
	d, err := daemons.Start(ctx, binary, dir, nodes, "--pprof")
	if err != nil {
		return nil, err
	}
	v := &service{coordd: d, address: d.Target()}
	for _, n := range d.Nodes() {
		v.processes = append(v.processes, &n.Process)
	}
	s.onClose(func() error { return errors.Join(v.kill(), d.Stop()) }) // faster than a graceful shutdown
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for {
		status, err := d.Nodes()[0].AwaitStatus(ctx)
		if err != nil || status.GetMachineVersion() == status.GetLatestMachineVersion() {
			return v, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (v *service) kill() error {
	return inParallel(len(v.processes), func(i int) error { return v.processes[i].Kill() })
}

func (v *service) findLeader(ctx context.Context) (err error) {
	switch {
	case v.coordd != nil:
		v.leader, err = v.coordd.Leader(ctx)
	case v.etcd != nil:
		leader, err := v.etcd.Leader(ctx)
		if err != nil {
			return err
		}
		v.address = leader.Client
	}
	return err
}

// profiled returns coordd's leader and one follower.
func (v *service) profiled() map[string]*daemons.Node {
	all := v.coordd.Nodes()
	return map[string]*daemons.Node{"leader": v.leader, "follower": all[(slices.Index(all, v.leader)+1)%len(all)]}
}

// counters are the totals of a service since its processes started.
type counters struct {
	cpu     time.Duration
	entries int64 // that coordd's nodes have proposed
}

func (v *service) counters(ctx context.Context) (c counters, err error) {
	if v.coordd != nil {
		if err := v.findLeader(ctx); err != nil {
			return c, err
		}
		size, err := logSizeOf(ctx, v.leader)
		if err != nil {
			return c, err
		}
		c.entries = size.entries
	}
	for _, p := range v.processes {
		cpu, err := cpuOf(p.PID())
		if err != nil {
			return c, err
		}
		c.cpu += cpu
	}
	return c, nil
}

// driver returns a service's runner for a client, or a notInstalledError.
func (s *services) driver(ctx context.Context, v *service, client string) (run runner, err error) {
	if run := v.drivers[client]; run != nil {
		return run, nil
	}
	if client == viaCoordctl {
		return s.commandDriver(ctx, v)
	}
	cmd, err := s.driverCommand(ctx, v, client)
	if err != nil {
		return nil, err
	}
	var driver *child
	v.drivers[client] = func(ctx context.Context, r workload.Request) (result workload.Result, cpu time.Duration, err error) {
		if driver == nil {
			if driver, err = startProcess(cmd); err != nil {
				return result, 0, err
			}
			s.onClose(func() error { driver.kill(); return nil })
		}
		defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })() // fails if it has exited
		before, err1 := cpuOf(cmd.Process.Pid)
		err2 := json.NewEncoder(driver.stdin).Encode(r)
		if err := errors.Join(err1, err2, driver.read(&result)); err != nil {
			return result, 0, errors.Join(err, context.Cause(ctx))
		}
		after, err := cpuOf(cmd.Process.Pid)
		return result, after - before, err
	}
	return v.drivers[client], nil
}

func (s *services) driverCommand(ctx context.Context, v *service, client string) (*exec.Cmd, error) {
	isCoordd := v.name == coorddSystem
	switch {
	case client == viaGo && isCoordd:
		return goDriver(ctx, v.build, "speed", v.address)
	case client == viaGo:
		self, err := os.Executable()
		return exec.CommandContext(ctx, self, peerDriverCommand, v.name, v.address), err
	case client == viaTypeScript && isCoordd:
		return s.nodeScript(ctx, filepath.Join(v.build.source, typeScriptDir, "dist"), "speed.mjs", "coordd", v.address)
	case client == viaTypeScript:
		return s.nodeScript(ctx, filepath.Join(s.root, driverDir, "node_modules/@nats-io"), "speed.mjs", "jetstream", v.address)
	case isCoordd:
		return s.pythonScript(ctx, v.build, "speed.py", client, v.address)
	case runIn(ctx, s.dir, s.python, "-c", "import nats") != nil:
		return nil, &notInstalledError{s.python + " lacks the package nats-py"}
	}
	return s.pythonScript(ctx, v.build, "speed.py", "jetstream", v.address)
}

// runPeerDriver serves workloads with a peer's Go client. The arguments are the system and its address.
func runPeerDriver(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	connect := jetStreamClient
	if args[0] == etcdSystem {
		connect = etcdClient
	}
	c, err := connect(ctx, args[1])
	if err != nil {
		return fmt.Errorf("connect to %s: %w", args[0], err)
	}
	return workload.Serve(ctx, c, in, out)
}
