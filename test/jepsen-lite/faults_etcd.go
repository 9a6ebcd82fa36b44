package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/jepsen-lite/rig"
)

// numEtcdMembers is the size of an external etcd cluster.
const numEtcdMembers = 3

// etcdMemberName returns the name of the member of etcd that stands beside the i-th node.
func etcdMemberName(i int) string { return fmt.Sprintf("etcd%d", i+1) }

// startEtcd starts an etcd cluster in which the nodes keep their log, and returns its endpoints. Each
// member has its own host and disk.
func (h *harness) startEtcd(ctx context.Context) (endpoints string, err error) {
	var hosts []daemons.NodeConfig
	for i := range numEtcdMembers {
		host, err := h.newHost(etcdMemberName(i))
		if err != nil {
			return "", err
		}
		hosts = append(hosts, host)
	}
	h.etcd = daemons.NewEtcdFromConfigs(h.binaries.etcd, filepath.Join(h.dir, "log"), hosts)
	if err := h.etcd.Start(ctx); err != nil {
		return "", err
	}
	for _, m := range h.etcd.Members() {
		if err := syncDirectories(filepath.Dir(m.Data)); err != nil {
			return "", err
		}
	}
	return strings.Join(h.etcd.Endpoints(), ","), nil
}

// syncDirectories syncs all directories below root. etcd does not sync each directory that it creates. Most
// file systems keep them together with the synced files in them, but the disks of this test do not, so
// that a power failure would remove all data of a member.
func syncDirectories(root string) error {
	return filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return err
		}
		dir, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(dir.Sync(), dir.Close())
	})
}

// withEtcd returns the links between nodes, and those of the members of etcd beside them. So a network
// fault between two nodes also separates their members, as if each pair shared a machine.
func (h *harness) withEtcd(links []rig.Link) []rig.Link {
	if h.etcd == nil {
		return links
	}
	members := map[string][]string{}
	for i, n := range h.cluster.Nodes()[:numEtcdMembers] {
		members[n.Name] = []string{etcdMemberName(i)}
	}
	var all []rig.Link
	for _, l := range links {
		all = append(all, rig.OneWay(append(members[l.From], l.From), append(members[l.To], l.To))...)
	}
	return all
}

// restartEtcdMembers starts members that have exited. That they exited is a failure, because no fault
// should have this effect.
func (h *harness) restartEtcdMembers(ctx context.Context) {
	for _, m := range h.etcd.Members() {
		if m.PID() != 0 {
			continue
		}
		h.failf("%s exited by itself: %s", m.Name, lastLogLine(m.LogFile))
		if err := startMembers([]*daemons.EtcdMember{m})(ctx); err != nil {
			h.failf("%v", err)
		}
	}
}

// etcdFaults returns the faults of an external etcd cluster. Faults of all members are short.
func etcdFaults() []fault {
	long, short := seconds(0.5, 3), seconds(0, 1)
	all := []fault{
		etcdFault("leader killed", long, etcdLeader, (*harness).killMembers),
		etcdFault("member killed", long, anyMember, (*harness).killMembers),
		etcdFault("majority killed", long, majorityOfMembers, (*harness).killMembers),
		etcdFault("all killed", short, allMembers, (*harness).killMembers),
		// This is alone, because a process fault may kill the same node of coordd.
		{kind: "both leaders killed", lasts: long, alone: true, inject: killBothLeaders},
		etcdFault("leader paused", long, etcdLeader, (*harness).pauseMembers),
		etcdFault("member paused", long, anyMember, (*harness).pauseMembers),
		etcdFault("all paused", short, allMembers, (*harness).pauseMembers),
		etcdFault("leader cut off", long, etcdLeader, func(h *harness, members []*daemons.EtcdMember) (endFunc, error) {
			return h.cutMembers(members, append(h.nodeNames(), h.memberNames()...))
		}),
		// Nodes still reach these members, but cannot know whether their answers are current.
		etcdFault("leader cut from the others", long, etcdLeader, (*harness).cutFromMembers),
		etcdFault("member cut from the others", long, anyMember, (*harness).cutFromMembers),
		{kind: "coordd's leader cut from it", lasts: long, inject: cutLeaderFromEtcd},
		{kind: "rolling restart", lasts: seconds(0, 0), alone: true, inject: restartMembers},
	}
	for _, f := range []fault{
		etcdFault("power failure of the leader", short, etcdLeader, (*harness).failPowerOfMembers),
		etcdFault("power failure of all", short, allMembers, (*harness).failPowerOfMembers),
		etcdFault("leader's disk stalls", long, etcdLeader, (*harness).stallMembers),
	} {
		f.unavailable = func(h *harness) string { return h.noDisks }
		all = append(all, f)
	}
	for i := range all {
		all[i].kind = "etcd: " + all[i].kind
	}
	return all
}

// A memberChooser returns the members of etcd that a fault affects.
type memberChooser func(context.Context, *harness, *rand.Rand) []*daemons.EtcdMember

func etcdFault(kind string, lasts [2]time.Duration, choose memberChooser, do func(*harness, []*daemons.EtcdMember) (endFunc, error)) fault {
	return fault{kind: kind, lasts: lasts, inject: func(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
		members := choose(ctx, h, r)
		var names []string
		for _, m := range members {
			names = append(names, m.Name)
		}
		end, err := do(h, members)
		return strings.Join(names, " "), end, err
	}}
}

// etcdLeader returns the leader of etcd. If there is none, because another fault prevents it, etcdLeader
// returns any member.
func etcdLeader(ctx context.Context, h *harness, r *rand.Rand) []*daemons.EtcdMember {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	leader, err := h.etcd.Leader(ctx)
	if err != nil {
		return anyMember(ctx, h, r)
	}
	return []*daemons.EtcdMember{leader}
}

func anyMember(_ context.Context, h *harness, r *rand.Rand) []*daemons.EtcdMember {
	return []*daemons.EtcdMember{pickOne(r, h.etcd.Members())}
}

// majorityOfMembers returns a majority that has the leader.
func majorityOfMembers(ctx context.Context, h *harness, r *rand.Rand) []*daemons.EtcdMember {
	chosen := etcdLeader(ctx, h, r)
	for _, m := range h.etcd.Members() {
		if m != chosen[0] && len(chosen) <= numEtcdMembers/2 {
			chosen = append(chosen, m)
		}
	}
	return chosen
}

func allMembers(_ context.Context, h *harness, _ *rand.Rand) []*daemons.EtcdMember {
	return h.etcd.Members()
}

func (h *harness) memberNames() []string {
	var names []string
	for _, m := range h.etcd.Members() {
		names = append(names, m.Name)
	}
	return names
}

// startMembers returns a function that starts members of etcd, and waits until they know their leader.
func startMembers(members []*daemons.EtcdMember) endFunc {
	return func(ctx context.Context) error {
		var errs []error
		for _, m := range members {
			errs = append(errs, m.Start())
		}
		for _, m := range members {
			errs = append(errs, m.AwaitReady(ctx))
		}
		return errors.Join(errs...)
	}
}

func (*harness) killMembers(members []*daemons.EtcdMember) (endFunc, error) {
	var errs []error
	for _, m := range members {
		errs = append(errs, m.Kill())
	}
	return startMembers(members), errors.Join(errs...)
}

// failPowerOfMembers kills members and removes some of the data that they had not synced.
func (h *harness) failPowerOfMembers(members []*daemons.EtcdMember) (endFunc, error) {
	end, err := h.killMembers(members)
	errs := []error{err}
	for _, m := range members {
		errs = append(errs, h.disks[m.Name].Crash(disk.LoseSome))
	}
	return end, errors.Join(errs...)
}

// stallMembers makes syncs hang. etcd waits for them.
func (h *harness) stallMembers(members []*daemons.EtcdMember) (endFunc, error) {
	var ends []endFunc
	for _, m := range members {
		remove := h.disks[m.Name].Inject(disk.Stalled(disk.Sync))
		ends = append(ends, func(context.Context) error { remove(); return nil })
	}
	return endAll(ends), nil
}

// killBothLeaders kills the leaders of coordd and of etcd, as if they had shared a machine.
func killBothLeaders(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
	leader, err := h.leader(ctx)
	if err != nil {
		return "", nothingToEnd, err
	}
	members := etcdLeader(ctx, h, r)
	startMember, memberErr := h.killMembers(members)
	startNode, nodeErr := h.kill(leader)
	return leader.Name + " " + members[0].Name, endAll([]endFunc{startMember, startNode}), errors.Join(memberErr, nodeErr)
}

func (*harness) pauseMembers(members []*daemons.EtcdMember) (endFunc, error) {
	signal := func(s syscall.Signal) error {
		var errs []error
		for _, m := range members {
			errs = append(errs, m.Signal(s))
		}
		return errors.Join(errs...)
	}
	return func(context.Context) error { return signal(syscall.SIGCONT) }, signal(syscall.SIGSTOP)
}

func (h *harness) cutFromMembers(members []*daemons.EtcdMember) (endFunc, error) {
	return h.cutMembers(members, h.memberNames())
}

// cutMembers drops everything between members of etcd and the named hosts.
func (h *harness) cutMembers(members []*daemons.EtcdMember, from []string) (endFunc, error) {
	var links []rig.Link
	for _, m := range members {
		links = append(links, rig.LinksOf(m.Name, from)...)
	}
	return h.healLinks(links), h.network.Set(partition(), links...)
}

// cutLeaderFromEtcd leaves the leader of coordd connected to its clients, but without its log.
func cutLeaderFromEtcd(ctx context.Context, h *harness, _ *rand.Rand) (string, endFunc, error) {
	leader, err := h.leader(ctx)
	if err != nil {
		return "", nothingToEnd, err
	}
	links := rig.LinksOf(leader.Name, h.memberNames())
	return leader.Name, h.healLinks(links), h.network.Set(partition(), links...)
}

func restartMembers(ctx context.Context, h *harness, _ *rand.Rand) (string, endFunc, error) {
	for _, m := range h.etcd.Members() {
		if err := m.Signal(syscall.SIGTERM); err != nil {
			return m.Name, nothingToEnd, err
		}
		_, err := m.AwaitExit(ctx) // etcd closes its files and then dies of the signal
		if err := errors.Join(err, startMembers([]*daemons.EtcdMember{m})(ctx)); err != nil {
			return m.Name, nothingToEnd, err
		}
	}
	return "all, one after the other", nothingToEnd, nil
}
