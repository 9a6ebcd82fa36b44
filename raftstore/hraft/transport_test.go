package hraft

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore/hraft/hrafttest"
)

// Fault 1: a node keeps the entries that it has acknowledged, even if a snapshot arrives late or twice.
// raft alone replaces its log by the snapshot.
func TestFault1LateSnapshot(t *testing.T) {
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAlone(t, new(hrafttest.Disk), func(f *follower) {
				f.wantAppended(f.append(2, 10))
				f.wantInstalled(f.install(5))
				if last, err := f.stores.LastIndex(); last != 0 || err != nil {
					t.Errorf("the log ends at %d, %v", last, err)
				}
			})
		})
	})
	t.Run("guarded", func(t *testing.T) { synctest.Test(t, testLateSnapshot) })
}

func testLateSnapshot(t *testing.T) {
	disk := new(hrafttest.Disk)
	withFollower(t, disk, func(f *follower) {
		f.wantAppended(f.append(2, 10))
		f.wantInstalled(f.install(5))
		f.wantInstalled(f.install(10))
		f.wantLog(2, 10)
		// The snapshot waits behind the entries, and the log has them by then.
		appended, installed := f.append(11, 12), f.install(12)
		f.wantAppended(appended)
		f.wantInstalled(installed)
		f.wantLog(11, 12)
		if f.machine.restored != 0 {
			t.Errorf("the machine was restored %d times", f.machine.restored)
		}
	})
	withFollower(t, disk, func(f *follower) { // after the restart it does not know yet what is committed
		f.wantInstalled(f.install(5))
		f.wantAppended(f.append(13, 14))
		f.wantLog(2, 14)
		synctest.Wait()
		if n := len(f.machine.commands); n != 13 || f.machine.restored != 0 {
			t.Errorf("the machine applied %d commands and was restored %d times", n, f.machine.restored)
		}
	})
}

// A snapshot that is ahead of the log is installed. After that the node has its entries and those of
// older snapshots.
func TestNewSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantAppended(f.append(2, 4))
			// All three arrive before the first one is installed.
			all := []<-chan raft.RPCResponse{f.install(20), f.install(20), f.install(10)}
			for _, answer := range all {
				f.wantInstalled(answer)
			}
			if f.machine.restored != 1 {
				t.Errorf("the machine was restored %d times", f.machine.restored)
			}
			f.wantAppended(f.append(21, 22))
			f.wantLog(21, 22)
		})
	})
}

// A snapshot that the machine could not restore is installed when the leader sends it again.
func TestSnapshotThatWasNotRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantAppended(f.append(2, 4))
			f.machine.failRestore = true
			if a := <-f.install(20); a.Error == nil {
				t.Errorf("the snapshot was installed, although the machine refused it: %+v", a.Response)
			}
			f.wantInstalled(f.install(20))
			f.wantAppended(f.append(21, 22))
			if f.machine.restored != 1 {
				t.Errorf("the machine was restored %d times", f.machine.restored)
			}
		})
	})
}

// wantRefused is the opposite of wantAppended.
func (f *follower) wantRefused(answer <-chan raft.RPCResponse) {
	f.t.Helper()
	a := <-answer
	if r, _ := a.Response.(*raft.AppendEntriesResponse); a.Error != nil || r.Success {
		f.t.Errorf("append: %+v, %v", a.Response, a.Error)
	}
}

// Fault 3: entries that were never committed can stand behind a snapshot, or begin before it. raft then
// refuses the entries that follow the snapshot, gets the snapshot again, and so on forever.
func TestFault3SnapshotLivelock(t *testing.T) {
	behind := func(f *follower) {
		f.wantInstalled(f.install(20))
		f.wantAppended(f.appendIn(2, 21, 23, 20)) // then this leader is cut off
	}
	around := func(f *follower) {
		f.wantAppended(f.append(2, 4))
		f.wantAppended(f.appendIn(2, 5, 30, 4)) // then this leader is cut off
		f.wantInstalled(f.installIn(3, 20))
	}
	t.Run("behind, without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAlone(t, new(hrafttest.Disk), func(f *follower) {
				behind(f)
				for range 3 {
					f.wantRefused(f.appendIn(3, 21, 22, 22))
					f.wantInstalled(f.installEntry(3, 20, 2))
				}
			})
		})
	})
	t.Run("around, without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAlone(t, new(hrafttest.Disk), func(f *follower) {
				around(f)
				for range 3 {
					f.wantRefused(f.send(f.request(3, 3, 21, 22, 22), nil))
					f.wantInstalled(f.installIn(3, 20))
				}
			})
		})
	})
	t.Run("behind", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			disk := new(hrafttest.Disk)
			withFollower(t, disk, func(f *follower) {
				behind(f)
				f.wantAppended(f.appendIn(3, 21, 22, 22))
				synctest.Wait()
				if n := len(f.machine.commands); n != 2 {
					t.Errorf("the machine applied %d commands", n)
				}
				if err := f.stores.GetLog(23, new(raft.Log)); err == nil {
					t.Error("the stale entry 23 is still in the log")
				}
			})
			withFollower(t, disk, func(f *follower) { f.wantLog(21, 22) })
		})
	})
	t.Run("around", func(t *testing.T) { // only a restart of raft helps
		synctest.Test(t, func(t *testing.T) {
			disk := new(hrafttest.Disk)
			withFollower(t, disk, func(f *follower) {
				around(f)
				<-f.Failed()
				if err := f.Err(); !errors.Is(err, errStaleLogEnd) {
					t.Errorf("the node failed with %v", err)
				}
			})
			withFollower(t, disk, func(f *follower) {
				f.wantAppended(f.send(f.request(3, 3, 21, 22, 22), nil))
				f.wantLog(21, 22)
			})
		})
	})
}

// A failingOnceLog fails one write, as a disk does whose fsync fails once, and then works again.
type failingOnceLog struct {
	raft.LogStore
	failed bool
}

func (s *failingOnceLog) StoreLogs(logs []*raft.Log) error {
	if !s.failed && logs[0].Index > 2 {
		s.failed = true
		return errBroken
	}
	return s.LogStore.StoreLogs(logs)
}

// Fault 5: after a failed write raft continues, and takes the next successful write for a sign that all
// is well. An Engine stops at the first error.
func TestFault5WriteError(t *testing.T) {
	broken := func(s *hrafttest.Stores) raft.LogStore { return &failingOnceLog{LogStore: s} }
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAloneOn(t, new(hrafttest.Disk), broken, func(f *follower) {
				f.wantAppended(f.append(2, 2))
				f.wantRefused(f.append(3, 3))
				f.wantAppended(f.append(3, 3))
			})
		})
	})
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withFollowerOn(t, new(hrafttest.Disk), broken, func(f *follower) {
				f.wantAppended(f.append(2, 2))
				f.rpcs <- raft.RPC{Command: f.request(2, 2, 3, 3, 3), RespChan: make(chan raft.RPCResponse, 1)}
				<-f.Failed()
				if err := f.Err(); !errors.Is(err, errBroken) {
					t.Errorf("the node failed with %v", err)
				}
				synctest.Wait()
				if last, err := f.stores.LastIndex(); last != 2 || err != nil {
					t.Errorf("the log ends at %d, %v", last, err)
				}
			})
		})
	})
}

// Close does not wait for a snapshot that never ends.
func TestCloseWithinASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withFollower(t, new(hrafttest.Disk), func(f *follower) {
			f.wantAppended(f.append(2, 4))
			r, w := io.Pipe()
			f.onClose = func() { _ = w.CloseWithError(io.ErrUnexpectedEOF) } // as a connection does
			f.rpcs <- raft.RPC{
				Command: &raft.InstallSnapshotRequest{RPCHeader: f.header(), Term: 2, LastLogIndex: 4, LastLogTerm: 2, Size: 1},
				Reader:  r, RespChan: make(chan raft.RPCResponse, 1),
			}
			synctest.Wait()
		})
	})
}

// The node ends after it installed a snapshot and before raft deleted the old log. It continues from
// the snapshot. Without deleteStaleLog it could not append any more, or would have entries that other
// nodes never had.
func TestCrashWithinInstall(t *testing.T) {
	for name, test := range map[string]struct {
		last uint64 // entry of the old log, in term 2
	}{"the log ends before the snapshot": {10}, "the log is longer, in another term": {30}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := new(hrafttest.Disk)
				withFollower(t, disk, func(f *follower) {
					f.wantAppended(f.append(2, 4))
					f.wantAppended(f.appendIn(2, 5, test.last, 4)) // then this leader is cut off
					sink, err := f.stores.Create(1, 20, 3, raft.Configuration{Servers: []raft.Server{{ID: "n0", Address: "n0:1"}}}, 1, nil)
					if err != nil {
						t.Fatal(err)
					}
					if _, err := sink.Write(framed(t, []byte("state"))); err != nil {
						t.Fatal(err)
					}
					if err := sink.Close(); err != nil {
						t.Fatal(err)
					}
				})
				withFollower(t, disk, func(f *follower) {
					if last, err := f.stores.LastIndex(); last != 0 || err != nil {
						t.Errorf("the log ends at %d, %v", last, err)
					}
					f.wantAppended(f.send(f.request(3, 3, 21, 22, 22), nil))
					f.wantLog(21, 22)
				})
			})
		})
	}
}

// A slowTerm is a stable store that blocks while it writes one term, until the test closes released.
type slowTerm struct {
	raft.StableStore
	term     uint64
	released chan struct{}
}

func (s slowTerm) SetUint64(key []byte, value uint64) error {
	if string(key) == keyTerm && value == s.term {
		<-s.released
	}
	return s.StableStore.SetUint64(key, value)
}

// Fault 13: raft handles heartbeats on the goroutines of their connections. If a heartbeat waits for
// the disk while the node votes in a later term, it then takes the node back to the earlier term, and
// the node may vote for a second candidate.
func TestFault13TermGoesBack(t *testing.T) {
	const heartbeat, election = 3, 4 // their terms
	released := make(chan struct{})
	slow := func(f *follower, cfg *Config) {
		released = make(chan struct{}) // a channel belongs to one synctest bubble
		cfg.StableStore = slowTerm{cfg.StableStore, heartbeat, released}
	}
	votes := func(f *follower) (first bool) {
		f.wantAppended(f.append(2, 3))
		late := f.sendHeartbeat("n1", heartbeat)
		synctest.Wait() // the heartbeat is writing its term
		answer := f.askVote("n2", election, 3)
		synctest.Wait()
		close(released)
		<-late
		return f.granted(answer)
	}
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAloneConfig(t, new(hrafttest.Disk), slow, func(f *follower) {
				if !votes(f) {
					t.Error("the node did not vote")
				}
				if term := f.raft.CurrentTerm(); term != heartbeat {
					t.Errorf("the node is in term %d", term)
				}
			})
		})
	})
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withFollowerConfig(t, new(hrafttest.Disk), slow, func(f *follower) {
				if !votes(f) {
					t.Error("the node did not vote")
				}
				if term := f.raft.CurrentTerm(); term != election {
					t.Errorf("the node is in term %d", term)
				}
				if f.vote("n1", election, 3) {
					t.Error("the node voted for two candidates")
				}
			})
		})
	})
}

// An electing transport plays peers that vote for the node and accept all its entries.
type electing struct{ *fakeTransport }

func (electing) RequestVote(_ raft.ServerID, _ raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	r.Term, r.Granted = a.Term, true
	return nil
}

func (electing) RequestPreVote(_ raft.ServerID, _ raft.ServerAddress, a *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	r.Term, r.Granted = a.Term, true
	return nil
}

func (electing) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	r.Term, r.Success = a.Term, true
	r.LastLog = a.PrevLogEntry + uint64(len(a.Entries))
	return nil
}

// deposed waits until the node leads a term, sends it the first heartbeat of the next leader, and
// immediately asks it to add a member. It returns the last entry of the log and the term that the node
// led.
func (f *follower) deposed() (last raft.Log, term uint64) {
	f.t.Helper()
	for f.raft.State() != raft.Leader || f.raft.AppliedIndex() < f.raft.LastIndex() {
		time.Sleep(10 * time.Millisecond) // of the bubble's time
	}
	synctest.Wait()
	term = f.raft.CurrentTerm()
	<-f.sendHeartbeat("n1", term+1)
	if err := f.raft.AddNonvoter("n3", "n3:1", 0, time.Second).Error(); err == nil {
		f.t.Error("the deposed leader added a member")
	}
	index, err := f.stores.LastIndex()
	if err == nil {
		err = f.stores.GetLog(index, &last)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return last, term
}

// Fault 14: a heartbeat deposes a leader beside its main loop. The main loop still believes that it
// leads, and writes one more entry in the term of the new leader. The node then takes this entry for
// the new leader's own entry at the same index.
func TestFault14DeposedLeaderWrites(t *testing.T) {
	elected := func(f *follower, cfg *Config) { cfg.Transport = electing{f.fakeTransport} }
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAloneConfig(t, new(hrafttest.Disk), elected, func(f *follower) {
				if last, term := f.deposed(); last.Term != term+1 || last.Type != raft.LogConfiguration {
					t.Errorf("the last entry is %v of term %d", last.Type, last.Term)
				}
			})
		})
	})
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withFollowerConfig(t, new(hrafttest.Disk), elected, func(f *follower) {
				if last, term := f.deposed(); last.Term != term {
					t.Errorf("the leader of term %d wrote %v of term %d", term, last.Type, last.Term)
				}
			})
		})
	})
}

// A slowLog takes a fixed time for each write.
type slowLog struct {
	raft.LogStore
	takes time.Duration
}

func (s slowLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(s.takes)
	return s.LogStore.StoreLogs(logs)
}

// While a follower writes, the heartbeats of its leader are answered at once. Another leader waits for
// raft, which then enters the later term.
func TestHeartbeatsWhileBusy(t *testing.T) {
	const takes = time.Second
	slow := func(s *hrafttest.Stores) raft.LogStore { return slowLog{s, takes} }
	synctest.Test(t, func(t *testing.T) {
		withFollowerOn(t, new(hrafttest.Disk), slow, func(f *follower) {
			f.wantAppended(f.append(2, 2))
			began := time.Now()
			appended := f.append(3, 3)
			synctest.Wait()
			f.wantAppended(f.sendHeartbeat("n1", 2))
			f.wantAppended(f.sendHeartbeat("n1", 2))
			if waited := time.Since(began); waited > 0 {
				t.Errorf("the leader waited for %v", waited)
			}
			next := f.sendHeartbeat("n2", 3)
			synctest.Wait()
			old := f.sendHeartbeat("n1", 2) // waits behind the heartbeat of the next leader
			f.wantAppended(next)
			if waited := time.Since(began); waited != takes {
				t.Errorf("the next leader waited for %v", waited)
			}
			f.wantAppended(appended)
			f.wantRefused(old)
			if term := f.raft.CurrentTerm(); term != 3 {
				t.Errorf("the node is in term %d", term)
			}
		})
	})
}

// Fault 16: a leader reads the end of its log before its commit index, so a request without entries can
// have a commit index beyond the entry that it names. A follower that has an entry of an earlier leader
// at that index applies it, although the cluster has committed another one.
func TestFault16StaleCommit(t *testing.T) {
	// applied returns the commands that the follower has applied after each of two requests of term 3.
	applied := func(f *follower) (early, late []string) {
		stale := f.request(2, 1, 2, 3, 2)
		stale.Entries[1] = logOf(3, 2, commandsOf(2, "never committed"))
		stale.Entries[1].Extensions = entryChecksum(stale.Entries[1])
		f.wantAppended(f.send(stale, nil))

		f.wantAppended(f.appendIn(3, 3, 2, 3)) // no entries; entry 2 is the previous one, and 3 is committed
		synctest.Wait()
		early = slices.Clone(f.machine.commands)
		f.appendIn(3, 3, 3, 3) // a node that has applied the wrong entry fails, and does not respond
		synctest.Wait()
		return early, f.machine.commands
	}
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withRaftAlone(t, new(hrafttest.Disk), func(f *follower) {
				if _, late := applied(f); !slices.Equal(late, []string{"x", "never committed"}) {
					t.Errorf("raft alone applied %q", late)
				}
			})
		})
	})
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withFollower(t, new(hrafttest.Disk), func(f *follower) {
				if early, late := applied(f); !slices.Equal(early, []string{"x"}) || !slices.Equal(late, []string{"x", "x"}) {
					t.Errorf("the follower applied %q, and %q once it had the leader's entry", early, late)
				}
			})
		})
	})
}
