package machine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// These tests cover the parts of rules E7 and E15 that are too large for the scenarios in testdata.

// jobCommands returns the commands and ops that version 12 adds for channels.
func jobCommands() []machine.Command {
	fresh := ackArm("q", core.MaxCapacity)
	fresh.Fresh = true
	return []machine.Command{
		&machine.RemoveJob{Name: "q", ID: channel.ElementID{Channel: 2, Send: 300}},
		&machine.SetChannelLimit{Size: 1 << 33},
		nextFrame(chanOp(fresh),
			machine.Op{Type: machine.OpNack, Target: 3, Value: "full", OverLimit: true},
			machine.Op{Type: machine.OpNack, Target: 4, Value: "long", Permanent: true, OmitReason: true}),
	}
}

func (r *harness) jobs(name string) []machine.Job {
	return slices.Collect(r.machine.View(0).Jobs(chanOf(name), channel.Cursor{}))
}

func (r *harness) wantQueue(name string, elements, senders int64) {
	r.tb.Helper()
	r.check()
	if q := r.machine.View(0).Queue(chanOf(name)); q.Len() != elements || q.Senders != senders {
		r.tb.Fatalf("%s has %d elements and %d waiting senders, want %d and %d", name, q.Len(), q.Senders, elements, senders)
	}
}

// A host with five idle workers dies. Whenever that happens between their renewals, and whenever the job arrives, the job
// loses at most one attempt (bug 35).
func TestDeadHostCostsAtMostOneAttempt(t *testing.T) {
	const workers, tick, ttl = 5, 200 * ms, 30 * 200 * ms
	for death := 10; death < 20; death++ {
		for arrival := death - 3; arrival < death+30; arrival += 2 {
			r, healthy, _ := newTeams(t)
			r.frame(healthy, opOf(t, "policy q/1 attempts=2 dead=d"))
			first := r.open(workers, ttl)
			for w := range core.SessionID(workers) {
				r.frame(first+w, opOf(t, "recvack q"))
			}
			for now := range death + 31 {
				renew := &machine.Renew{}
				if w := now % 10 / 2; now%2 == 0 && now < death { // each worker renews every third of the TTL
					renew.Sessions = append(renew.Sessions, first+core.SessionID(w))
				}
				if r.apply(tick, renew); now == arrival {
					r.frame(healthy, opOf(t, "send q v"))
				}
			}
			if jobs := r.jobs("q"); len(jobs) != 1 || jobs[0].State != channel.Ready || jobs[0].Attempts > 1 {
				t.Fatalf("death at tick %d, arrival at tick %d: the channel has %+v", death, arrival, jobs)
			}
		}
	}
}

const perSizeLimit = channel.MinSizeLimit / core.MaxElement

// sendLargest sends n elements of the maximum length. Those that do not fit remain waiting.
func (r *harness) sendLargest(s core.SessionID, name string, n int) {
	op := chanOp(sendArm(name, strings.Repeat("v", core.MaxElement), core.DefaultCapacity))
	r.frame(s, slices.Repeat([]machine.Op{op}, n)...)
}

func sizeOf(elements int64) int64 { return elements * core.MaxElement }

func TestSendersBlockAtTheSizeLimit(t *testing.T) {
	r, a, _ := newTeams(t)
	r.sendLargest(a, "q", perSizeLimit+9)
	r.wantQueue("q", perSizeLimit, 9)

	r.apply(0, &machine.SetChannelLimit{Size: 1})
	r.wantQueue("q", perSizeLimit, 9)
	r.apply(0, &machine.SetChannelLimit{Size: sizeOf(perSizeLimit+3) - 1})
	r.wantQueue("q", perSizeLimit+2, 7)

	// A lower limit keeps the elements, and senders wait until the channel is below it.
	r.apply(0, &machine.SetChannelLimit{Size: sizeOf(perSizeLimit + 1)})
	r.wantQueue("q", perSizeLimit+2, 7)
	r.frame(a, opOf(t, "recv q"))
	r.wantQueue("q", perSizeLimit+1, 7)
	r.apply(0, &machine.RemoveJob{Name: "q", ID: r.jobs("q")[0].ID})
	r.wantQueue("q", perSizeLimit+1, 6)
}

// quotaFor returns the quota whose share is the size of n of the longest elements.
func quotaFor(n int64) int64 { return (sizeOf(n) + 2) / 3 * 4 }

func TestSendersProceedWhenTheQuotaRises(t *testing.T) {
	for limited, factor := range map[quota.Client]int64{teamA: 1, quota.Cluster: 2} { // a client gets half of the cluster's limit
		r, a, b := newTeams(t)
		r.setLimit(limited, quota.ChannelBytes, factor*quotaFor(perSizeLimit+1))
		r.apply(0, &machine.SetChannelLimit{Size: 1 << 40})
		r.sendLargest(a, "q", 1)
		r.sendLargest(b, "q", perSizeLimit+4) // the creator's quota applies
		r.wantQueue("q", perSizeLimit+1, 4)
		r.setLimit(limited, quota.ChannelBytes, factor*quotaFor(perSizeLimit+3))
		r.wantQueue("q", perSizeLimit+3, 2)
	}
}

func TestDeadLettersMoveWhenTheSizeLimitRises(t *testing.T) {
	for name, raise := range map[string]func(r *harness, n int64){
		"cluster limit": func(r *harness, n int64) { r.apply(0, &machine.SetChannelLimit{Size: sizeOf(n)}) },
		"quota":         func(r *harness, n int64) { r.setLimit(teamA, quota.ChannelBytes, quotaFor(n)) },
	} {
		t.Run(name, func(t *testing.T) {
			r, a, _ := newTeams(t)
			r.apply(0, &machine.SetChannelLimit{Size: 1 << 40})
			raise(r, perSizeLimit)
			r.sendLargest(a, "d", perSizeLimit)
			r.frame(a, opOf(t, "policy q/1 attempts=1 dead=d"), opOf(t, "send q v"), opOf(t, "recvack q"))
			r.frame(a, endOp(r.last[a]))
			r.frame(a, opOf(t, "send q w"))
			r.wantQueue("q", 1, 1)
			raise(r, perSizeLimit+1)
			r.wantQueue("d", perSizeLimit+1, 0)
			r.wantQueue("q", 1, 0)
		})
	}
}

func TestRemovalMakesRoomForADeadLetter(t *testing.T) {
	r, a, _ := newTeams(t)
	r.frame(a, opOf(t, "policy q/2 attempts=1 dead=d"), opOf(t, "resizechan d/1"), opOf(t, "send d full"), opOf(t, "sendall q v w"))
	r.frame(a, opOf(t, "recvack q"), endOp(5), opOf(t, "recvack q"), endOp(7))
	r.apply(0, &machine.RemoveJob{Name: "q", ID: r.jobs("q")[0].ID}, &machine.RemoveJob{Name: "d", ID: r.jobs("d")[0].ID})
	if r.wantQueue("q", 0, 0); r.jobs("d")[0].Value != "w" {
		t.Errorf("the dead-letter channel has %+v", r.jobs("d"))
	}
}

func TestVersion11KeepsItsSizeLimit(t *testing.T) {
	r, a, _ := newTeamsAt(t, 11)
	r.apply(0, &machine.SetChannelLimit{Size: 1 << 40})
	r.sendLargest(a, "q", perSizeLimit+1)
	r.wantQueue("q", perSizeLimit, 1)
	r.apply(0, &machine.Upgrade{Version: 12})
	r.wantQueue("q", perSizeLimit, 1)
	r.apply(0, &machine.SetChannelLimit{Size: 1 << 40})
	r.wantQueue("q", perSizeLimit+1, 0)
}

// machineWithJobs returns a harness whose channel q uses every field that version 12 stores.
func machineWithJobs(t *testing.T) *harness {
	r, a, _ := newTeams(t)
	r.apply(ms, &machine.WallTime{Now: restoreTime}, &machine.SetChannelLimit{Size: 1 << 27})
	for _, text := range []string{
		"sendall q/70000 done delayed ready removed running prio=-2", "recvack q", "ack 2",
		"policy q backoff=1h", "recvack q", "nack 5 first", "policy q", "recvack q fresh", "nack 8 second",
		"recvack q fresh", "recvack q fresh", "recvack q fresh",
	} {
		r.frame(a, opOf(t, text))
	}
	r.apply(0, &machine.RemoveJob{Name: "q", ID: r.jobs("q")[0].ID})
	return r
}

func jobsText(jobs []machine.Job) (text string) {
	for _, j := range jobs {
		text += fmt.Sprintf("%d %s %s, failed %t, removed %t; ", j.ID.Send, j.Value, jobStateName(j.State), j.Failed, j.Removed)
	}
	return text
}

func TestJobsSurviveASnapshot(t *testing.T) {
	r := machineWithJobs(t)
	const want = "4 removed running, failed false, removed true; 5 running running, failed false, removed false; " +
		"3 ready ready, failed true, removed false; 2 delayed delayed, failed true, removed false; "
	again := &harness{tb: t, machine: restoreCopy(t, r.machine)}
	if got := jobsText(again.jobs("q")); got != want {
		t.Errorf("the jobs are\n%s\nwant\n%s", got, want)
	}
	q := again.machine.View(0).Queue(chanOf("q"))
	if q != r.machine.View(0).Queue(chanOf("q")) || q.SizeLimit != 1<<27 || q.Finished == 0 || q.LastFailure.Reason != "second" || q.BackingOff != 1 {
		t.Errorf("the summary is %+v", q)
	}
	checkDamageIsFound(t, writeSnapshot(t, r.machine))
}

// The size limit describes the nodes, so the new cluster keeps its own.
func TestJobsSurviveABackup(t *testing.T) {
	r := newHarness(t)
	r.apply(0, &machine.SetChannelLimit{Size: 100 << 20})
	runRestore(t, r, restoreCommands(writeSnapshot(t, machineWithJobs(t).machine), machine.MaxPieceBytes))
	r.check()
	const want = "3 ready ready, failed true, removed false; 5 running ready, failed true, removed false; 2 delayed delayed, failed true, removed false; "
	if got := jobsText(r.jobs("q")); got != want {
		t.Errorf("the jobs are\n%s\nwant\n%s", got, want)
	}
	if q := r.machine.View(0).Queue(chanOf("q")); q.SizeLimit != 100<<20 || q.Capacity != 70_000 || q.Finished == 0 {
		t.Errorf("the summary is %+v", q)
	}
}

func TestOldBackupGetsTheRulesOfVersion12(t *testing.T) {
	old, a, _ := newTeamsAt(t, 11)
	old.frame(a, opOf(t, "send q/1 v"))
	r := newHarness(t)
	runRestore(t, r, restoreCommands(writeSnapshot(t, old.machine), machine.MaxPieceBytes))
	r.apply(int64(r.machine.OpensAt()))
	s := r.open(1, minute)
	r.wantCode(s, opOf(t, "resizechan q/1048576"), core.Done)
	r.frame(s, opOf(t, "recvack q"), endOp(2))
	r.wantCode(s, opOf(t, "recvack q fresh try"), core.Busy)
}
