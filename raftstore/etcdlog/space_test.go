package etcdlog

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore/etcdlog/etcdtest"
)

func TestNeedsSnapshot(t *testing.T) {
	for name, test := range map[string]struct {
		grown, inUse, state, free int64 // MiB; the quota is 4,000, and the last snapshot had 500
		uncompacted, want         bool
	}{
		"less than the last snapshot": {grown: 499, inUse: 1000, state: 500},
		"as much":                     {grown: 500, inUse: 1000, state: 500, want: true},
		"usage unknown":               {grown: 128, state: 500, want: true},
		"small disk":                  {grown: 128, inUse: 1000, state: 500, free: 1000, want: true},
		"large disk":                  {grown: 128, inUse: 1000, state: 500, free: 9000},
		"half full, little to gain":   {grown: 79, inUse: 1600, state: 500},
		"half full":                   {grown: 80, inUse: 1600, state: 500, want: true},
		"after a purge":               {inUse: 600, want: true},
		"uncompacted":                 {grown: 600, inUse: 1600, state: 500, uncompacted: true},
		"uncompacted, small state":    {grown: 600, inUse: 1600, state: 100, uncompacted: true, want: true},
	} {
		e := &Engine{cfg: Config{}.withDefaults()}
		if test.free > 0 {
			e.cfg.Embedded = struct{ Embedded }{}
		}
		e.grown.Bytes = test.grown << 20
		e.free.Store(test.free << 20)
		s := space{quota: 4000 << 20, inUse: test.inUse << 20, state: test.state << 20, reclaimed: !test.uncompacted}
		if got := e.needsSnapshot(s, 500<<20); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// Writing as fast as the pace allows leaves room even if etcd misses several compactions.
func TestPaceKeepsEtcdBelowItsQuota(t *testing.T) {
	e := new(Engine)
	e.measurement.Store(&measurement{space: space{inUse: DefaultQuota}})
	if rate, _ := e.Pace(); rate != 0 {
		t.Errorf("the pace is %d although the quota is unknown", rate)
	}
	e.measurement.Store(&measurement{space: space{quota: DefaultQuota, inUse: 1}})
	for range 3600 {
		rate, _ := e.Pace()
		if rate == 0 {
			rate = 10 << 20
		}
		e.recordWrite(int(rate))
	}
	if percent := e.Stats().EtcdUsed * 100 / DefaultQuota; percent != ceilingPercent {
		t.Errorf("after an hour, etcd is %d%% full", percent)
	}
}

// If a snapshot does not fit, the leader deletes what earlier leaders have left behind.
func TestLeaderMakesRoomForSnapshot(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	won, err := client.Put(t.Context(), keyLeader, "{}")
	if err != nil {
		t.Fatal(err)
	}
	term := uint64(won.Header.Revision)
	name := func(index, term uint64) string { return position{index, term}.name() + "-0" }
	current := manifest{Index: 5, Name: name(5, 1), Previous: name(3, 1)}
	kept := []string{entryKey(6), keyFirst, keyLeader, keyManifest, chunkKey(current.Name, 0), chunkKey(name(6, term), 0)}
	values := map[string]string{keyFirst: number(1), keyManifest: encode(current)}
	for _, key := range append([]string{entryKey(5), chunkKey(current.Previous, 0), chunkKey(name(6, 1), 0)}, kept...) {
		if _, err := client.Put(t.Context(), key, values[key]); err != nil {
			t.Fatal(err)
		}
	}
	e := &Engine{cfg: Config{}.withDefaults(), kv: client.KV, applied: 7, termStart: position{6, term}}
	e.measurement.Store(&measurement{space: space{quota: 100 << 20, inUse: 70 << 20, state: 25 << 20}})
	taken := make(chan error, 1)
	l := &leader{engine: e, term: term, first: 1, manifest: current, snapshotWaiters: []chan error{taken}}
	l.startSnapshot(t.Context())
	<-l.writing.done
	if err := <-taken; !errors.Is(err, errNoRoom) {
		t.Errorf("the snapshot returned %v", err)
	}
	res, err := client.Get(t.Context(), "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, kv := range res.Kvs {
		keys = append(keys, string(kv.Key))
	}
	if !slices.Equal(keys, kept) {
		t.Errorf("etcd has the keys %q, want %q", keys, kept)
	}
	if _, err := client.Get(t.Context(), keyLeader, clientv3.WithRev(int64(term))); err != nil {
		t.Errorf("without Config.Compact, reading etcd's history returned %v", err)
	}
}

type fakeStatus struct {
	clientv3.Maintenance
	clientv3.Cluster
	err error
}

func (f *fakeStatus) Status(context.Context, string) (*clientv3.StatusResponse, error) {
	return &clientv3.StatusResponse{DbSizeInUse: 1}, f.err
}

func (*fakeStatus) MemberList(context.Context, ...clientv3.OpOption) (*clientv3.MemberListResponse, error) {
	return nil, rpctypes.ErrPermissionDenied
}

// The warning appears once a failure is known to last, and disappears when etcd reports its size again.
func TestUsageBecomesUnknownWithoutStatus(t *testing.T) {
	for _, test := range []struct {
		err      error
		attempts int
		remedy   string
	}{{errors.New("blocked by a proxy"), maxStatusFailures, "etcdctl endpoint status"}, {rpctypes.ErrPermissionDenied, 1, "root role"}} {
		etcd := &fakeStatus{err: test.err}
		e := &Engine{cfg: Config{Client: &clientv3.Client{Maintenance: etcd, Cluster: etcd}}.withDefaults()}
		m := measurement{space: space{inUse: 1}}
		for attempt := 1; attempt <= maxStatusFailures+1; attempt++ {
			err, unknown := e.measureEtcd(t.Context(), &m), attempt >= test.attempts
			if (err == nil) != unknown || (m.space.inUse == 0) != unknown || strings.Contains(m.stats.EtcdWarning, test.remedy) != unknown {
				t.Errorf("%v, attempt %d: %d bytes in use, warning %q, %v", test.err, attempt, m.space.inUse, m.stats.EtcdWarning, err)
			}
		}
		etcd.err = nil
		if err := e.measureEtcd(t.Context(), &m); err != nil || m.stats.EtcdWarning != "" {
			t.Errorf("after %v has ended: warning %q, %v", test.err, m.stats.EtcdWarning, err)
		}
	}
}

func TestUnreachableEtcdCausesNoSizeWarning(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	etcdtest.Meddle(client, func(context.Context, etcdtest.Commit) (*clientv3.TxnResponse, error) { return nil, etcdtest.ErrLost })
	e := &Engine{kv: client.KV, cfg: Config{Client: &clientv3.Client{Maintenance: &fakeStatus{err: etcdtest.ErrLost}}}.withDefaults()}
	var m measurement
	for range maxStatusFailures + 1 {
		if err := e.measure(t.Context(), &m, new(historyMonitor)); err == nil || m.stats.EtcdWarning != "" {
			t.Errorf("warning %q, %v", m.stats.EtcdWarning, err)
		}
	}
}
