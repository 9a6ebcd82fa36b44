package hraft

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A crashingStable keeps only a number of writes, as if the process had been killed after them. It
// returns no error, because a killed process would not get one either.
type crashingStable struct {
	raft.StableStore
	left *int
}

func (d crashingStable) Set(key, value []byte) error {
	if *d.left--; *d.left < 0 {
		return nil
	}
	return d.StableStore.Set(key, value)
}

func (d crashingStable) SetUint64(key []byte, value uint64) error {
	if *d.left--; *d.left < 0 {
		return nil
	}
	return d.StableStore.SetUint64(key, value)
}

// A voter is a node whose log ends at entry 3, and that has voted for n1 in term 3.
type voter struct {
	t    *testing.T
	disk *hrafttest.Disk
	wrap func(raft.StableStore) raft.StableStore
}

// life runs the node once, and calls do with it. Only the first writes of its stable store are kept.
func (v voter) life(writes int, do func(f *follower)) {
	v.t.Helper()
	f, cfg := newFollower(v.t, v.disk)
	cfg.StableStore = v.wrap(crashingStable{f.stores, &writes})
	var err error
	if f.Engine, err = Open(cfg); err != nil {
		v.t.Fatal(err)
	}
	do(f)
	if err := f.Engine.Close(); err != nil {
		v.t.Error(err)
	}
	v.disk.Crash()
}

// vote asks the node to vote for a candidate whose log ends at an entry of term 2, and reports whether
// it did.
func (f *follower) vote(candidate string, term, last uint64) bool {
	f.t.Helper()
	return f.granted(f.askVote(candidate, term, last))
}

func (f *follower) askVote(candidate string, term, last uint64) <-chan raft.RPCResponse {
	header := f.header()
	header.ID, header.Addr = []byte(candidate), []byte(candidate+":1")
	return f.send(&raft.RequestVoteRequest{
		RPCHeader: header, Term: term, LastLogIndex: last, LastLogTerm: 2, LeadershipTransfer: true,
	}, nil)
}

func (f *follower) granted(answer <-chan raft.RPCResponse) bool {
	f.t.Helper()
	a := <-answer
	r, ok := a.Response.(*raft.RequestVoteResponse)
	if a.Error != nil || !ok {
		f.t.Fatalf("the response to the vote is %+v, %v", a.Response, a.Error)
	}
	return r.Granted
}

// tears kills the node between the two writes of a vote for n2 in term 4. It then reports whether n1,
// which got the vote of term 3 and whose log is out of date, also gets a vote in term 4. writes is the
// number of writes up to the first of the two.
func (v voter) tears(writes int) bool {
	v.t.Helper()
	const always = 1000
	v.life(always, func(f *follower) {
		f.wantAppended(f.append(2, 3))
		if !f.vote("n1", 3, 3) {
			f.t.Error("the node did not vote in term 3")
		}
	})
	v.life(writes, func(f *follower) { _ = f.vote("n2", 4, 3) })
	granted := false
	v.life(always, func(f *follower) { granted = f.vote("n1", 4, 1) })
	return granted
}

// Fault 2: raft writes the term of a vote and then its candidate. A crash between the two leaves the
// new term with the old candidate, which then gets the vote of the new term even if its log is out of
// date.
func TestFault2TornVote(t *testing.T) {
	for name, test := range map[string]struct {
		wrap    func(t *testing.T) func(raft.StableStore) raft.StableStore
		writes  int // the term at the start, term 4, and the first of the vote
		granted bool
	}{
		"guarded": {func(t *testing.T) func(raft.StableStore) raft.StableStore {
			return func(s raft.StableStore) raft.StableStore {
				v, err := openVoteStore(s, false)
				if err != nil {
					t.Fatal(err)
				}
				return v
			}
		}, 1 + 3, false}, // openVoteStore writes once more
		"without the guard": {func(*testing.T) func(raft.StableStore) raft.StableStore {
			return func(s raft.StableStore) raft.StableStore { return s }
		}, 3, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := voter{t: t, disk: new(hrafttest.Disk), wrap: test.wrap(t)}
				if granted := v.tears(test.writes); granted != test.granted {
					t.Errorf("the candidate whose log is out of date got the vote: %v, want %v", granted, test.granted)
				}
			})
		})
	}
}

// A ballot can be read back, and damage is noticed.
func TestBallot(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := ballot{term: rapid.Uint64().Draw(t, "term"), voteTerm: rapid.Uint64().Draw(t, "vote")}
		if b.voteTerm > 0 {
			b.voteFor = rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "candidate")
		}
		e := b.encode()
		if got, err := decodeBallot(e); err != nil || got.term != b.term || got.voteTerm != b.voteTerm || string(got.voteFor) != string(b.voteFor) {
			t.Fatalf("%+v, %v", got, err)
		}
		e[rapid.IntRange(0, len(e)-1).Draw(t, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		want := ErrDamaged
		if e[0] > ballotVersion {
			want = raftstore.ErrNewerFormat
		}
		if got, err := decodeBallot(e); !errors.Is(err, want) {
			t.Fatalf("a damaged ballot was decoded to %+v, %v", got, err)
		}
	})
}

// raft reads back what it wrote under its own names, also after a restart.
func TestVoteStore(t *testing.T) {
	store := new(hrafttest.Disk).Open()
	v, err := openVoteStore(store, false)
	if err != nil {
		t.Fatal(err)
	}
	want := func(term, voteTerm uint64, voteFor string) {
		t.Helper()
		for range 2 {
			gotTerm, err1 := v.GetUint64([]byte(keyTerm))
			gotVote, err2 := v.GetUint64([]byte(keyVoteTerm))
			got, err3 := v.Get([]byte(keyVoteFor))
			if err := errors.Join(err1, err2, err3); err != nil || gotTerm != term || gotVote != voteTerm ||
				string(got) != voteFor || (got == nil) != (voteTerm == 0) {
				t.Errorf("term %d, vote %q in %d, %v", gotTerm, got, gotVote, err)
			}
			if v, err = openVoteStore(store, term > 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	want(0, 0, "")
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	do(v.SetUint64([]byte(keyTerm), 5))
	want(5, 0, "")
	do(v.SetUint64([]byte(keyVoteTerm), 5))
	do(v.Set([]byte(keyVoteFor), []byte("n1")))
	want(5, 5, "n1")
	do(v.SetUint64([]byte(keyTerm), 6))
	do(v.SetUint64([]byte(keyVoteTerm), 6)) // the candidate is never written
	want(6, 5, "n1")
	do(v.SetUint64([]byte("other"), 9))
	do(v.Set([]byte("more"), []byte("x")))
	n, err1 := v.GetUint64([]byte("other"))
	x, err2 := v.Get([]byte("more"))
	if err := errors.Join(err1, err2); err != nil || n != 9 || string(x) != "x" {
		t.Errorf("other keys have the values %d and %q, %v", n, x, err)
	}
	do(store.Set([]byte(keyBallot), nil))
	if _, err := openVoteStore(store, true); !errors.Is(err, ErrDamaged) {
		t.Errorf("the ballot is missing: the error is %v", err)
	}
}

// The ballot that a node reads at its start may be only in the page cache. The node writes it again.
func TestBallotIsWrittenAgain(t *testing.T) {
	writes := 1
	if _, err := openVoteStore(crashingStable{new(hrafttest.Disk).Open(), &writes}, false); err != nil || writes != 0 {
		t.Errorf("%d writes, %v", 1-writes, err)
	}
}

// Two goroutines of raft may write in any order. The term never goes back, and no term gets a second
// vote.
func TestVotesKeepOrder(t *testing.T) {
	store := new(hrafttest.Disk).Open()
	v, err := openVoteStore(store, false)
	if err != nil {
		t.Fatal(err)
	}
	vote := func(term uint64, candidate string) error {
		return errors.Join(v.SetUint64([]byte(keyVoteTerm), term), v.Set([]byte(keyVoteFor), []byte(candidate)))
	}
	if err := errors.Join(v.SetUint64([]byte(keyTerm), 7), v.SetUint64([]byte(keyVoteTerm), 7)); err != nil {
		t.Fatal(err)
	}
	if err := v.SetUint64([]byte(keyTerm), 6); !errors.Is(err, errVoteOrder) { // between the two writes of a vote
		t.Errorf("raft writes an earlier term: the error is %v", err)
	}
	if err := errors.Join(v.Set([]byte(keyVoteFor), []byte("n2")), vote(7, "n2")); err != nil {
		t.Errorf("raft writes the same vote twice: the error is %v", err)
	}
	for range 2 {
		for term, candidate := range map[uint64]string{7: "n1", 6: "n2"} {
			if err := vote(term, candidate); !errors.Is(err, errVoteOrder) {
				t.Errorf("a vote for %s in term %d: %v", candidate, term, err)
			}
		}
		if want := (ballot{7, 7, []byte("n2")}); string(v.current.encode()) != string(want.encode()) {
			t.Errorf("the ballot is %+v, want %+v", v.current, want)
		}
		if v, err = openVoteStore(store, true); err != nil {
			t.Fatal(err)
		}
	}
}

// Older versions of coordd could store a lower term than that of the last vote. The vote proves that
// the node was in the later term.
func TestVotesRaiseTerm(t *testing.T) {
	store := new(hrafttest.Disk).Open()
	if err := store.Set([]byte(keyBallot), ballot{term: 6, voteTerm: 7, voteFor: []byte("n2")}.encode()); err != nil {
		t.Fatal(err)
	}
	v, err := openVoteStore(store, true)
	if err != nil {
		t.Fatal(err)
	}
	if term, err := v.GetUint64([]byte(keyTerm)); err != nil || term != 7 {
		t.Errorf("the term is %d, %v", term, err)
	}
}
