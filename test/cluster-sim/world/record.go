package world

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/test/cluster-sim/contract"
	"coordd.dev/test/cluster-sim/oracle"
	"coordd.dev/test/cluster-sim/trial"
)

// A situation is a rare state that the simulation was written to reach. A long search fails if it misses one.
type situation string

const (
	conflictDeleted     situation = "a follower deletes entries of a deposed leader"
	membersUndone       situation = "a change of members is deleted again"
	olderTermCommitted  situation = "a leader commits an entry of an earlier term"
	snapshotInstalled   situation = "a follower installs a snapshot"
	installRacesOwn     situation = "a follower installs a snapshot while it writes its own"
	crashInWrite        situation = "a node dies within a write of its log"
	crashInVote         situation = "a node dies within a write of its term or vote"
	crashInInstall      situation = "a node dies while it installs a snapshot"
	crashInFormation    situation = "a node dies before the cluster has formed"
	stalledDisk         situation = "a node stops because its disk hangs"
	fastFailover        situation = "a follower finds that the leader's process has ended"
	transferDone        situation = "a transfer succeeds"
	transferFailed      situation = "a transfer fails"
	memberPromoted      situation = "a new member gets a vote"
	memberRemoved       situation = "a member is removed"
	memberReplaced      situation = "a node replaces its damaged data"
	memberMoved         situation = "a member gets a new address"
	progressOfMajority  situation = "progress is checked while a voter is missing"
	progressAfterMinute situation = "progress is checked after a fault of a minute"
	expiryTimed         situation = "the end of a lease is checked"
	holdLost            situation = "a client loses a hold"
	outcomeUnknown      situation = "the outcome of a call is unknown"
	lateWriteRefused    situation = "a store refuses a late write"
	updateLost          situation = "an update without fencing is lost"
	lockedLocally       situation = "a client locks again without a commit"
	requestRepeated     situation = "a request without a stream gets its lock after a lost answer"
	lateRedisRelease    situation = "a Redis client cannot know whether its release is still on its way"
	shardsJoined        situation = "the moves of shards are checked after a join"
	shardsLeft          situation = "the moves of shards are checked after a leave"
	shardsRecovered     situation = "shares become even after a worker has lost its session"
	flightErrorShared   situation = "a waiter of a flight gets the error of another session"
	flightResultLate    situation = "a waiter of a flight is out of reach when the run ends"
	flightTakenOver     situation = "a waiter of a flight runs its function after a lost run"
	failedFast          situation = "a replica exits at startup because it lacks a permission"
	versionSwitched     situation = "the operator switches to the latest state machine version"
	backupRestored      situation = "a backup is restored"
	jwtsOutlived        situation = "a session outlives 30 JWTs, a key rotation and an issuer outage"
	rejectedForCapacity situation = "a bulk send is rejected for capacity"
	lockRejected        situation = "a lock or a session is rejected for capacity"
	watchRejected       situation = "a watch is rejected for capacity"
	workloadRejected    situation = "a call of a workload or of the service is rejected for capacity"
	jobPostponed        situation = "a job fails because the cluster is full"
	cachedReadsExceed   situation = "sessions read more of a cached result than the cluster can hold"
	replicationPaused   situation = "a follower rejects entries because its disk is full"
	diskFilled          situation = "a node stops because its disk is full"
	founderFailed       situation = "features are checked after a member of a new cluster has failed"
	overloadCostLock    situation = "a client of an overloaded cluster loses its lock"

	etcdSnapshotInstalled situation = "an etcd member installs a snapshot"
	largeMessageAnswered  situation = "a message above etcd's request limit is answered"
)

// situations returns those that can occur with an engine. With an external etcd, the promoted and removed members are etcd's.
func situations(e trial.Engine) []situation {
	own := map[trial.Engine][]situation{
		trial.Raft: {
			conflictDeleted, membersUndone, olderTermCommitted, installRacesOwn, crashInWrite, crashInVote,
			crashInInstall, stalledDisk, diskFilled, replicationPaused, fastFailover, memberReplaced, memberMoved,
		},
		trial.EmbeddedEtcd: {etcdSnapshotInstalled, largeMessageAnswered, memberMoved},
		trial.ExternalEtcd: {etcdSnapshotInstalled, largeMessageAnswered},
	}
	return append(own[e],
		snapshotInstalled, crashInFormation, transferDone, transferFailed,
		memberPromoted, memberRemoved, progressOfMajority, progressAfterMinute, expiryTimed,
		holdLost, outcomeUnknown, lateWriteRefused, updateLost, lockedLocally, requestRepeated, lateRedisRelease,
		shardsJoined, shardsLeft, shardsRecovered, flightErrorShared, flightResultLate, flightTakenOver,
		failedFast, versionSwitched, backupRestored, rejectedForCapacity, jwtsOutlived, founderFailed, overloadCostLock,
		lockRejected, watchRejected, workloadRejected, jobPostponed, cachedReadsExceed,
	)
}

// A record collects the trace, the situations and the first violation of a run. All goroutines use it.
type record struct {
	began  time.Time
	failed chan struct{} // closed by the first violation
	oracle *oracle.Oracle

	mu        sync.Mutex
	lines     []line
	reached   map[string]int
	violation *trial.Violation
}

// A line of the trace is formatted only if somebody reads it.
type line struct {
	trial.Line
	attrs []slog.Attr
}

func newRecord(e trial.Engine) *record {
	r := &record{began: time.Now(), failed: make(chan struct{}), reached: map[string]int{}}
	for _, s := range situations(e) {
		r.reached[string(s)] = 0
	}
	for _, d := range slices.Concat(drills(), capacityDrills(e)) {
		r.reached["drill: "+d.name] = 0
	}
	for _, p := range procedures(e) {
		r.reached["procedure: "+p.name] = 0
	}
	for _, f := range slices.Concat(faults(e), serviceFaults(), fleetFaults(), capacityFaults(e, true)) {
		r.reached["fault: "+f.name] = 0
	}
	for _, l := range contract.Workloads() {
		r.countScenarios(&l.Check(nil)[0])
	}
	return r
}

func (r *record) add(l line) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.violation == nil {
		l.At = time.Since(r.began)
		r.lines = append(r.lines, l)
	}
}

// notef adds a line to the trace. who is empty for the simulation itself.
func (r *record) notef(who, format string, args ...any) {
	r.add(line{Line: trial.Line{Who: who, Text: fmt.Sprintf(format, args...)}})
}

func (r *record) reach(s situation) { r.count(s, 1) }

func (r *record) count(s situation, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reached[string(s)] += n
}

// failf reports a violation. Only the first one counts, and the trace ends with it.
func (r *record) failf(check, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.violation == nil {
		r.violation = &trial.Violation{Check: check, Text: fmt.Sprintf(format, args...)}
		close(r.failed)
	}
}

func (r *record) hasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.violation != nil
}

func (r *record) trace() []trial.Line {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := make([]trial.Line, len(r.lines))
	for i, l := range r.lines {
		lines[i] = l.Line
		for _, a := range l.attrs {
			lines[i].Text += " " + a.String()
		}
	}
	return lines
}

// A logHandler puts the log of a process into the trace, until the process is killed.
type logHandler struct {
	record  *record
	process *process
	attrs   []slog.Attr
}

// Enabled implements slog.Handler.
func (h logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo && h.process.alive()
}

// Handle implements slog.Handler.
func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	l := line{trial.Line{Who: h.process.host, Text: r.Message, Log: true}, slices.Clip(h.attrs)}
	r.Attrs(func(a slog.Attr) bool {
		l.attrs = append(l.attrs, a)
		return true
	})
	h.record.add(l)
	if strings.HasPrefix(r.Message, "the leader's process has ended") {
		h.record.reach(fastFailover)
	} else if r.Message == "replication is paused" {
		h.record.reach(replicationPaused)
	}
	return nil
}

// WithAttrs implements slog.Handler.
func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Concat(h.attrs, attrs)
	return h
}

// WithGroup implements slog.Handler.
func (h logHandler) WithGroup(string) slog.Handler { return h }
