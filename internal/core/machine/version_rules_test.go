package machine_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// These tests cover version checks that the recorded logs do not reach. The versions are literals
// because released nodes depend on them.

// checkIntroduced checks that a rule applies in the given version and in the latest, but not before.
func checkIntroduced(t *testing.T, name string, version uint64, applies func(r *harness, s core.SessionID) bool) {
	t.Helper()
	for _, v := range []uint64{version - 1, version, machine.Version} {
		r, s, _ := newTeamsAt(t, v)
		if got := applies(r, s); got != (v >= version) {
			t.Errorf("%s was introduced in version %d, but in version %d it is %t", name, version, v, got)
		}
	}
}

// hasEffect reports whether a command changes the state.
func (r *harness) hasEffect(c machine.Command) bool {
	idle := r.machine.Copy()
	r.apply(0, c)
	idle.Apply(r.index, 0, nil)
	return r.machine.Hash() != idle.Hash()
}

func TestVersionsOfCommands(t *testing.T) {
	for _, c := range []machine.Command{
		&machine.WallTime{Now: restoreTime},
		&machine.DeleteObjects{From: chanOf("")},
		&machine.RevokeSessions{Client: quota.Nobody, Last: 9},
		&machine.SetQuota{Client: teamA, Quota: quota.Quota{Admin: true}},
	} {
		checkIntroduced(t, fmt.Sprintf("%T", c), 9, func(r *harness, _ core.SessionID) bool {
			r.frame(r.open(1, minute), opOf(t, "send q/1 v"))
			return r.hasEffect(c)
		})
	}
	checkIntroduced(t, "RedriveLetter", 9, func(r *harness, _ core.SessionID) bool {
		results, _ := r.apply(0, &machine.RedriveLetter{Name: "q"})
		return results[0] == core.NotFound
	})
	checkIntroduced(t, "Purge", 9, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"))
		return r.hasEffect(r.machine.View(0).PlanPurge("q", false).Next)
	})
	checkIntroduced(t, "DeleteListed", 10, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"))
		listed := slices.Collect(r.machine.View(0).Deletable(chanOf(""), ""))[0].ListedObject
		return r.hasEffect(&machine.DeleteListed{Objects: []machine.ListedObject{listed}})
	})
	checkIntroduced(t, "the shard guard", 10, func(r *harness, s core.SessionID) bool {
		shard := leadOp(core.ShardName("set", 0), "")
		shard.Wait.Note = core.ShardNote(2)
		r.frame(s, opOf(t, "resize set 2"), shard)
		return r.code(s, opOf(t, "resize set 3")) == core.Busy
	})
}

// Each op uses a single feature.
func TestVersionsOfOps(t *testing.T) {
	rated := lockOp("x")
	rated.Wait.Arms[0].Rate = core.NewRate(1)
	ops := map[uint64][]machine.Op{6: {rated}, 9: {withIdleTimeout(permitsOp("s", 1, 1), minute)}}
	for text, version := range map[string]uint64{
		"lock x": 1, "nack 1": 6, "end 1 unused": 6, "complete 1 v keep=1s": 6, "delete limiter l": 6, "acquire s 1 group=g": 6,
		"lock x min=1s": 6, "lock x fast": 6, "take l 1": 6, "send q v after=1s": 6, "key take x": 7,
		"key read x match=stamp": 9, "sendall q v": 10, "lock x notify": 10,
		"recvack q fresh": 12, "any lock x notify | recvack q fresh": 12, "nack 1 overlimit": 12, "nack 1 omitreason": 12,
	} {
		ops[version] = append(ops[version], opOf(t, text))
	}
	for want := range ops {
		for _, op := range ops[want] {
			if got := op.Version(); got != want {
				t.Errorf("%+v needs version %d, want %d", op, got, want)
			}
		}
	}
}

func TestVersionsOfLimits(t *testing.T) {
	const other quota.Client = "principal other"
	store := opOf(t, "map m store k v")
	checkIntroduced(t, "the reserve", 9, func(r *harness, s core.SessionID) bool {
		r.machine.Charge(other, quota.Maps, quota.MapShare)
		return r.code(s, store) == core.Done
	})
	checkIntroduced(t, "the last tenth for small clients", 9, func(r *harness, _ core.SessionID) bool {
		r.machine.Charge(quota.Nobody, quota.Maps, quota.MapShare-1)
		r.machine.Charge(other, quota.Maps, r.machine.Ledger().Usage(quota.Cluster, quota.Maps).Limit-quota.MapShare)
		return r.code(r.open(1, minute), store) == core.Limit
	})
	checkIntroduced(t, "the usage in a retried rejection", 9, func(r *harness, _ core.SessionID) bool {
		r.machine.Charge(other, quota.Maps, quota.Maps.Max())
		u := r.openUnary()
		r.call(u, "r", store)
		_, events := r.call(u, "r", store)
		return events[0].Data != ""
	})
	checkIntroduced(t, "the slot limit for new permits", 9, func(r *harness, s core.SessionID) bool {
		r.machine.Charge(other, quota.SlotRanges, quota.SlotRanges.Max())
		return r.code(s, permitsOp("s", 1, 1)) == core.Limit
	})
	checkIntroduced(t, "the cluster's key limit", 9, func(r *harness, s core.SessionID) bool {
		r.machine.Charge(other, quota.RedisKeys, quota.RedisKeys.Max())
		return r.key(s, opOf(t, "key take x").KeyOp).Status == keyop.OverQuota
	})
	checkIntroduced(t, "the usage in a key's rejection", 9, func(r *harness, s core.SessionID) bool {
		r.machine.Charge("c", quota.RedisKeys, keyop.MaxKeysPerClient)
		return r.key(s, opOf(t, "key take x client=c").KeyOp).Limit != ""
	})
	checkIntroduced(t, "rejecting a key op without the log", 7, func(r *harness, s core.SessionID) bool {
		r.frame(s, lockOp("x"))
		return r.machine.CheckKeyOp(opOf(t, "key take x").KeyOp, 0).Refused
	})
}

func TestVersionsOfJobs(t *testing.T) {
	for _, text := range []string{"send q/65537 v", "recvack q/1048576 try", "close q/65537", "policy q/65537", "sendall q/65537 v"} {
		checkIntroduced(t, text, 12, func(r *harness, s core.SessionID) bool { return r.code(s, opOf(t, text)) != core.Invalid })
	}
	checkIntroduced(t, "resizing beyond 65,536", 12, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"))
		return r.code(s, opOf(t, "resizechan q/65537")) == core.Done
	})
	checkIntroduced(t, "SetChannelLimit", 12, func(r *harness, _ core.SessionID) bool {
		return r.hasEffect(&machine.SetChannelLimit{Size: 1 << 30})
	})
	checkIntroduced(t, "RemoveJob", 12, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"))
		return r.hasEffect(&machine.RemoveJob{Name: "q", ID: r.jobs("q")[0].ID})
	})
	checkIntroduced(t, "the latest failure", 12, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"), opOf(t, "recvack q"), opOf(t, "nack 2 why"))
		return r.machine.View(0).Queue(chanOf("q")).LastFailure.Reason == "why"
	})
	checkIntroduced(t, "ignoring the text of a reason", 12, func(r *harness, s core.SessionID) bool {
		r.frame(s, opOf(t, "send q/1 v"), opOf(t, "recvack q"), opOf(t, "nack 2 the cluster is low on memory"))
		return r.jobs("q")[0].Attempts == 1
	})
	checkIntroduced(t, "not counting a delivery to an unresponsive session", 12, func(r *harness, s core.SessionID) bool {
		dead := r.open(1, minute)
		r.apply(minute - ms)
		r.frame(s, opOf(t, "send q/1 v"))
		r.frame(dead, opOf(t, "recvack q"))
		r.apply(ms)
		return r.jobs("q")[0].Attempts == 0
	})
	checkIntroduced(t, "the overdraft of waits", 12, func(r *harness, s core.SessionID) bool {
		r.setLimit(teamA, quota.Waits, 1)
		r.frame(s, opOf(t, "send q/1 v"), opOf(t, "recvack q"), opOf(t, "recvack q"))
		return len(r.frame(s, opOf(t, "recv other/1"))) == 0
	})
}

func TestVersionsOfRestores(t *testing.T) {
	restore := func(ttl int64, into *harness) machine.RestoreResult {
		old := newHarnessAt(t, 2)
		old.open(1, ttl)
		return runRestore(t, into, restoreCommands(writeSnapshot(t, old.machine), machine.MaxPieceBytes))
	}
	checkIntroduced(t, "deriving revisions from the time", 3, func(r *harness, _ core.SessionID) bool {
		r.apply(machine.MaxTTL) // a restore needs a cluster without sessions
		return restore(minute, r).Revision == uint64(restoreTime)<<12
	})
	checkIntroduced(t, "keeping the wait of an earlier restore", 4, func(r *harness, _ core.SessionID) bool {
		r.apply(machine.MaxTTL)
		restore(machine.MaxTTL, r)
		restore(minute, r)
		return int64(r.machine.OpensAt()-r.machine.Clock()) > minute
	})
	checkIntroduced(t, "restoring a large backup", 9, func(r *harness, _ core.SessionID) bool {
		r.apply(machine.MaxTTL, &machine.RestoreBegin{ID: "r"})
		r.machine.SetStagedSize(machine.MaxSnapshotBytes)
		results, _ := r.apply(0, &machine.RestorePiece{ID: "r", Data: "x"})
		return restoreResult(t, results[0]).Code == machine.RestoreDone
	})
}

func TestSnapshotWithWrongVersion(t *testing.T) {
	body := func(version uint64) []byte {
		b := writeSnapshot(t, newHarnessAt(t, version).machine)
		return b[:len(b)-8]
	}
	at := len(body(1)) - 9 // the version's chunk begins where version 1 has the final hash
	withVersion := func(written uint64, chunk ...byte) []byte { return slices.Replace(body(written), at, at+2, chunk...) }
	for want, b := range map[string][]byte{
		"should not be stored":    withVersion(2, 1, 1),
		"invalid cluster id":      withVersion(4, 1, 3),
		machine.ErrNewer.Error():  withVersion(2, 1, machine.Version+1),
		"no restore is under way": bytes.Replace(withVersion(2), []byte("snapshot 5"), []byte("snapshot 4"), 1),
	} {
		if _, err := machine.Restore(bytes.NewReader(withChecksum(b))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
