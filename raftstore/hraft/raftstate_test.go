package hraft

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore/hraft/hrafttest"
)

// A node has applied entries up to 5 in term 2. Whichever way a later leader contradicts one of them, the node
// stops as damaged and keeps its log.
func TestAppliedEntryIsContradicted(t *testing.T) {
	for name, contradict := range map[string]func(f *follower){
		"by an entry":           func(f *follower) { f.appendIn(3, 4, 6, 6) },
		"by the previous entry": func(f *follower) { f.send(f.request(3, 3, 6, 6, 6), nil) },
		"by a snapshot":         func(f *follower) { f.installIn(3, 5) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				withFollower(t, new(hrafttest.Disk), func(f *follower) {
					f.wantAppended(f.append(2, 5))
					contradict(f)
					synctest.Wait()
					if err := f.Err(); !errors.Is(err, ErrDamaged) {
						t.Errorf("the node failed with %v", err)
					}
					var l raft.Log
					if err := f.stores.GetLog(5, &l); err != nil || l.Term != 2 {
						t.Errorf("entry 5 is of term %d, %v", l.Term, err)
					}
				})
			})
		})
	}
}

func TestSnapshotIsContradicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantInstalled(f.install(20))
			f.send(f.request(3, 3, 21, 21, 21), nil)
			synctest.Wait()
			if err := f.Err(); !errors.Is(err, ErrDamaged) {
				t.Errorf("the node failed with %v", err)
			}
		})
	})
}

// A deposed leader may have other entries than those that were committed.
func TestDeposedLeaderIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantAppended(f.append(2, 3))
			f.wantAppended(f.appendIn(3, 4, 5, 5))
			f.wantRefused(f.appendIn(2, 4, 6, 3))
			if err := f.Err(); err != nil {
				t.Error(err)
			}
		})
	})
}

// A leader repeats entries that are only in a snapshot of the follower by now. If the follower refused them, the
// leader would go back to an older snapshot, and send that again and again.
func TestEntriesBeforeASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantInstalled(f.install(20))
			f.wantAppended(f.append(11, 15))
			f.wantAppended(f.append(16, 22))
			f.wantLog(21, 22)
			synctest.Wait()
			if n := len(f.machine.commands); n != 2 {
				t.Errorf("the machine applied %d commands", n)
			}
		})
	})
}

// A pausingSnapshots store calls pause before it creates the snapshot at entry 4, and after it has finished it.
type pausingSnapshots struct {
	raft.SnapshotStore
	pause func(step string)
}

func (s pausingSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, ci, t)
	if index != 4 {
		return sink, err
	}
	s.pause("create")
	return pausingSink{sink, s.pause}, err
}

type pausingSink struct {
	raft.SnapshotSink
	pause func(step string)
}

func (s pausingSink) Close() error {
	defer s.pause("close")
	return s.SnapshotSink.Close()
}

// Fault 18: a follower finishes a snapshot of its own after the leader has sent a later one. raft would take the
// earlier one for the newest. As a leader, it would then find no entry before the first one of its log, and send
// its snapshot again and again.
func TestOwnSnapshotEndsLate(t *testing.T) {
	for _, slowStep := range []string{"create", "close"} {
		synctest.Test(t, func(t *testing.T) {
			released := make(chan struct{})
			slow := func(_ *follower, cfg *Config) {
				cfg.SnapshotStore = pausingSnapshots{cfg.SnapshotStore, func(step string) {
					if step == slowStep {
						<-released
					}
				}}
			}
			withFollowerConfig(t, new(hrafttest.Disk), slow, func(f *follower) {
				f.wantAppended(f.append(2, 4))
				synctest.Wait()
				own := f.raft.Snapshot()
				time.Sleep(10 * time.Millisecond)
				installed := f.install(20)
				synctest.Wait()
				close(released)
				f.wantInstalled(installed)
				_ = own.Error() // it may fail
				if newest := f.Stats().Snapshot; newest != 20 {
					t.Errorf("slow %s: the newest snapshot ends at entry %d", slowStep, newest)
				}
			})
		})
	}
}

// A pausingLog calls pause before it reads an entry.
type pausingLog struct {
	*hrafttest.Stores
	pause func(index uint64)
}

func (s pausingLog) GetLog(index uint64, l *raft.Log) error {
	s.pause(index)
	return s.Stores.GetLog(index, l)
}

// A lagging transport plays peers that vote for the node. n1 has the log up to entry 3, and n2 answers only
// heartbeats.
type lagging struct {
	electing
	refused *atomic.Bool                               // n1 has refused entries
	got     *atomic.Pointer[raft.AppendEntriesRequest] // the first entries that n1 has accepted
}

func (l lagging) AppendEntries(id raft.ServerID, _ raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if id == "n2" && a.PrevLogEntry > 0 {
		return errBroken
	}
	r.Term, r.LastLog, r.Success = a.Term, 3, a.PrevLogEntry <= 3
	if !r.Success {
		l.refused.Store(true)
	} else if len(a.Entries) > 0 {
		request := *a
		l.got.CompareAndSwap(nil, &request)
	}
	return nil
}

// Fault 19: a leader reads its log for a follower, and is deposed between two reads. It then sends entries of the
// next leader as the successors of an entry that the next leader does not have. The follower would later take its
// whole log for that of the next leader.
func TestFault19TornRequest(t *testing.T) {
	sent := func(t *testing.T, open opener) *raft.AppendEntriesRequest {
		disk, released := new(hrafttest.Disk), make(chan struct{})
		withFollower(t, disk, func(f *follower) { f.wantAppended(f.appendIn(2, 2, 4, 2)) })
		peers := lagging{refused: new(atomic.Bool), got: new(atomic.Pointer[raft.AppendEntriesRequest])}
		var previousRead, paused atomic.Bool
		open(t, disk, func(f *follower, cfg *Config) {
			peers.electing = electing{f.fakeTransport}
			cfg.Transport = peers
			cfg.LogStore = pausingLog{f.stores, func(index uint64) {
				if index == 3 && peers.refused.Load() {
					previousRead.Store(true)
				}
				if index == 4 && previousRead.Load() && paused.CompareAndSwap(false, true) {
					<-released
				}
			}}
		}, func(f *follower) {
			for !paused.Load() { // the node leads in term 3
				time.Sleep(10 * time.Millisecond)
			}
			f.wantAppended(f.appendIn(4, 3, 5, 2))
			close(released)
			synctest.Wait()
		})
		return peers.got.Load()
	}
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			if a := sent(t, withRaftAloneConfig); a == nil || a.Term != 3 || a.PrevLogTerm != 2 || a.Entries[0].Term != 4 {
				t.Errorf("raft alone sent %+v", a)
			}
		})
	})
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			if a := sent(t, withFollowerConfig); a != nil {
				t.Errorf("the leader of term %d sent an entry of term %d after one of term %d", a.Term, a.Entries[0].Term, a.PrevLogTerm)
			}
		})
	})
}

// A node that has lost its term sends no snapshot, which may be one of a later term by then.
func TestDeposedLeaderSendsNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantInstalled(f.installIn(3, 20))
			request := &raft.InstallSnapshotRequest{Term: 2, LastLogIndex: 20, LastLogTerm: 3}
			if err := f.transport.InstallSnapshot("n2", "n2:1", request, new(raft.InstallSnapshotResponse), nil); !errors.Is(err, errDeposed) {
				t.Errorf("send: %v", err)
			}
		})
	})
}
