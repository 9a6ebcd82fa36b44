package hraft

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore/hraft/hrafttest"
)

// A lateSupporter plays peers of which only n1 answers. It grants everything, but its first pre-vote only when the
// test has received from asked and closed released.
type lateSupporter struct {
	electing
	asked, released chan struct{}
}

func (s lateSupporter) RequestPreVote(id raft.ServerID, to raft.ServerAddress, a *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if id != "n1" {
		return errBroken
	}
	select {
	case s.asked <- struct{}{}:
	case <-s.released:
	}
	<-s.released
	return s.electing.RequestPreVote(id, to, a, r)
}

func (s lateSupporter) RequestVote(id raft.ServerID, to raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if id != "n1" {
		return errBroken
	}
	return s.electing.RequestVote(id, to, a, r)
}

// Fault 20: a candidate among three voters installs a snapshot with five, and is then elected by two of them.
func TestFault20ElectedByMinority(t *testing.T) {
	elected := func(t *testing.T, open opener) (leads bool) {
		peers := lateSupporter{asked: make(chan struct{}), released: make(chan struct{})}
		open(t, new(hrafttest.Disk), func(f *follower, cfg *Config) {
			peers.electing = electing{f.fakeTransport}
			cfg.Transport = peers
		}, func(f *follower) {
			f.wantAppended(f.append(2, 4))
			<-peers.asked
			f.wantInstalled(f.installWith(2, 20, 2, "n0", "n1", "n2", "n3", "n4"))
			close(peers.released)
			synctest.Wait()
			leads = f.raft.State() == raft.Leader
		})
		return leads
	}
	synctest.Test(t, func(t *testing.T) {
		if !elected(t, withRaftAloneConfig) {
			t.Error("raft alone was not elected")
		}
		if elected(t, withFollowerConfig) {
			t.Error("two of five voters have elected the node")
		}
	})
}

// A candidate installs a snapshot that removes it, and is not elected in any later attempt.
func TestRemovedCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := lateSupporter{asked: make(chan struct{}), released: make(chan struct{})}
		withFollowerConfig(t, new(hrafttest.Disk), func(f *follower, cfg *Config) {
			peers.electing = electing{f.fakeTransport}
			cfg.Transport = peers
		}, func(f *follower) {
			f.wantAppended(f.append(2, 4))
			<-peers.asked
			f.wantInstalled(f.installWith(2, 20, 2, "n1"))
			close(peers.released)
			time.Sleep(3 * time.Second)
			if f.raft.State() == raft.Leader {
				t.Error("a node that was removed leads")
			}
		})
	})
}

// Fault 21: a node refuses a candidate that got its vote in an entry that the node lacks. If the two are the majority
// that is left, there is never a leader.
func TestFault21UnknownCandidate(t *testing.T) {
	ask := func(t *testing.T, open opener, last uint64) (preVote, vote bool) {
		open(t, new(hrafttest.Disk), func(*follower, *Config) {}, func(f *follower) {
			f.wantAppended(f.append(2, 4))
			time.Sleep(time.Second) // the leader is gone
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n3"), Addr: []byte("n3:1")}
			a := <-f.send(&raft.RequestPreVoteRequest{RPCHeader: header, Term: 3, LastLogIndex: last, LastLogTerm: 2}, nil)
			preVote, vote = a.Response.(*raft.RequestPreVoteResponse).Granted, f.vote("n3", 3, last)
		})
		return preVote, vote
	}
	synctest.Test(t, func(t *testing.T) {
		if preVote, vote := ask(t, withRaftAloneConfig, 5); preVote || vote {
			t.Errorf("raft alone: pre-vote %v, vote %v", preVote, vote)
		}
		if preVote, vote := ask(t, withFollowerConfig, 5); !preVote || !vote {
			t.Errorf("a candidate with a longer log: pre-vote %v, vote %v", preVote, vote)
		}
		if preVote, vote := ask(t, withFollowerConfig, 3); preVote || vote {
			t.Errorf("a candidate with a shorter log: pre-vote %v, vote %v", preVote, vote)
		}
	})
}

// Fault 23: a request to campaign has no term, and raft obeys it whenever it arrives.
func TestFault23LateTimeoutNow(t *testing.T) {
	for _, test := range []struct {
		name    string
		before  func(f *follower) // n1 leads in term 2
		guarded bool              // whether the node campaigns
	}{
		{"from its leader", func(*follower) {}, true},
		{"after a failed pre-vote", func(f *follower) { time.Sleep(time.Second); f.wantAppended(f.append(5, 5)) }, true},
		{"from the previous leader", func(f *follower) { <-f.sendHeartbeat("n2", 3) }, false},
		{"after its removal", func(f *follower) { f.wantInstalled(f.installWith(2, 20, 2, "n1", "n2")) }, false},
	} {
		campaigns := func(t *testing.T, open opener) (leads bool) {
			open(t, new(hrafttest.Disk), func(f *follower, cfg *Config) { cfg.Transport = noPreVotes{electing{f.fakeTransport}} }, func(f *follower) {
				f.wantAppended(f.append(2, 4))
				test.before(f)
				<-f.send(&raft.TimeoutNowRequest{RPCHeader: f.header()}, nil)
				synctest.Wait()
				leads = f.raft.State() == raft.Leader
			})
			return leads
		}
		synctest.Test(t, func(t *testing.T) {
			if !campaigns(t, withRaftAloneConfig) {
				t.Errorf("%s: raft alone does not lead", test.name)
			}
			if got := campaigns(t, withFollowerConfig); got != test.guarded {
				t.Errorf("%s: the node leads: %v", test.name, got)
			}
		})
	}
}

// Fault 24: a node that was asked to campaign remains a candidate when it hears from the winner of its term. It takes
// that node for its leader for ever, and refuses its vote to all others.
func TestFault24CandidateKnowsLeader(t *testing.T) {
	ask := func(t *testing.T, open opener) (preVote, vote bool) {
		open(t, new(hrafttest.Disk), func(*follower, *Config) {}, func(f *follower) {
			f.wantAppended(f.append(2, 4))
			<-f.send(&raft.TimeoutNowRequest{RPCHeader: f.header()}, nil)
			synctest.Wait()
			<-f.sendHeartbeat("n1", 3)
			time.Sleep(time.Minute) // that leader is gone
			if f.state != nil {     // raft alone has none
				if state, _ := f.State(); state.LeaderID != "" {
					t.Errorf("the node reports the leader %s", state.LeaderID)
				}
			}
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte("n2:1")}
			a := <-f.send(&raft.RequestPreVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 5, LastLogTerm: 2}, nil)
			preVote = a.Response.(*raft.RequestPreVoteResponse).Granted
			vote = f.granted(f.send(&raft.RequestVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 5, LastLogTerm: 2}, nil))
		})
		return preVote, vote
	}
	synctest.Test(t, func(t *testing.T) {
		if preVote, vote := ask(t, withRaftAloneConfig); preVote || vote {
			t.Errorf("raft alone: pre-vote %v, vote %v", preVote, vote)
		}
		if preVote, vote := ask(t, withFollowerConfig); !preVote || !vote {
			t.Errorf("with the guard: pre-vote %v, vote %v", preVote, vote)
		}
	})
}

// A noPreVotes transport plays peers that refuse pre-votes, and grant votes.
type noPreVotes struct{ electing }

func (noPreVotes) RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error {
	return nil
}

// A slowVoter plays peers that grant the votes of term 3 after 4 s, and no others.
type slowVoter struct{ electing }

func (s slowVoter) RequestVote(id raft.ServerID, to raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if a.Term != 3 {
		return errBroken
	}
	time.Sleep(4 * time.Second)
	return s.electing.RequestVote(id, to, a, r)
}

// A voter that was down can answer a request from before the previous leader. That says nothing about the next election.
func TestLateVoteFromBeforeALeaderCausesNoBackoff(t *testing.T) {
	for _, hadLeader := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			withFollowerConfig(t, new(hrafttest.Disk), func(f *follower, cfg *Config) { cfg.Transport = slowVoter{electing{f.fakeTransport}} }, func(f *follower) {
				f.wantAppended(f.append(2, 4))
				usual := f.raft.ReloadableConfig().ElectionTimeout
				time.Sleep(2 * time.Second)
				if hadLeader {
					<-f.sendHeartbeat("n2", 100)
				}
				time.Sleep(3 * time.Second)
				if now := f.raft.ReloadableConfig().ElectionTimeout; (now == usual) != hadLeader {
					t.Errorf("with a leader in between: %v; the election timeout went from %v to %v", hadLeader, usual, now)
				}
			})
		})
	}
}
