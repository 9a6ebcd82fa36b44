package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
	"coordd.dev/test/jepsen-lite/report"
)

var errRunFailed = errors.New("the run failed")

// run sets up the cluster, makes the faults, and writes the report.
func run(ctx context.Context, s settings, out *os.File) error {
	dir, err := os.MkdirTemp("", "jepsen-lite-")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	h, err := newHarness(ctx, s, dir, out)
	var r *report.Run
	if err == nil {
		r, err = h.run(ctx)
	}
	closeErr := h.close()
	if err == nil { // even if close failed, because the report may explain why
		err = h.writeReport(r)
	}
	err = errors.Join(err, closeErr)
	if err == nil && !s.keep {
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove files of the run: %w", err)
		}
		return nil
	}
	fmt.Fprintf(out, "histories, logs and data: %s\n", dir)
	return err
}

// warmUp is how long the clients work before the first fault.
const warmUp = 3 * time.Second

// run makes faults while the clients work. Then it stops the clients, and checks the cluster and the
// histories.
func (h *harness) run(ctx context.Context) (*report.Run, error) {
	started := time.Now()
	schedule, skipped, err := newSchedule(h)
	if err != nil {
		return nil, err
	}
	h.began = history.Now()
	usageBefore := h.usage()
	select {
	case <-time.After(warmUp):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	h.makeFaults(ctx, schedule, history.Now()+int64(h.duration))
	h.pauseUntilUpdateIsLost(ctx, schedule)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	h.logf("all faults have ended; stopping the clients and checking their answers")
	h.awaitAllReady(ctx)
	end := history.Now()
	h.stopClients(ctx)
	if err := h.readFinalState(ctx); err != nil {
		h.failf("%v", err)
	}
	h.compareStates(ctx)
	h.checkLeaks(usageBefore)
	version := "unknown"
	if st, err := h.cluster.Nodes()[0].Status(ctx); err == nil {
		version = st.GetVersion()
	}
	ops, err := h.readHistories()
	if err != nil {
		return nil, err
	}
	network := "in namespaces"
	if h.proxies {
		network = "behind proxies"
	}
	r := &report.Run{
		Seed: h.seed, Command: h.command(), Version: version, Engine: h.engine.name,
		RecoveryLimit: h.engine.recoveryLimit, RecoveryReason: h.engine.recoveryReason,
		Nodes: h.numNodes, Clients: h.numClients, Started: started,
		Machine: fmt.Sprintf("%d cores, %s/%s, %s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, network),
		Begin:   h.began, End: end, Faults: h.faults, Skipped: skipped, Operations: ops,
		About: map[string]string{},
	}
	h.checkHistories(r)
	r.Failures = append(h.failures, h.findPanics()...)
	return r, nil
}

// stopTimeout is how long the client processes may take to finish their last calls.
const stopTimeout = 30 * time.Second

func (h *harness) stopClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for _, c := range h.clients {
		if err := c.Signal(syscall.SIGTERM); err != nil {
			h.failf("%v", err)
		}
	}
	for _, c := range h.clients {
		if code, err := c.AwaitExit(ctx); err != nil || code != 0 {
			h.failf("client %s exited with code %d (%v): %s", c.Name, code, err, lastLogLine(c.LogFile))
		}
	}
}

// readFinalState starts one more client, which reads what the acknowledged operations must have left.
func (h *harness) readFinalState(ctx context.Context) error {
	var names []string
	for _, l := range h.selectedWorkloads() {
		if l.Final != nil {
			names = append(names, l.Name)
		}
	}
	c, err := h.newClient("last", workerConfig{Workloads: names, Final: true})
	if err == nil {
		err = h.startClient(c)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*readyTimeout)
	defer cancel()
	if code, err := c.AwaitExit(ctx); err != nil || code != 0 {
		return fmt.Errorf("read final state: exit code %d (%w): %s", code, err, lastLogLine(c.LogFile))
	}
	return nil
}

// compareStates waits until all nodes have applied the same log entry, and checks that their states are
// equal.
func (h *harness) compareStates(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		indexes, hashes := map[uint64]bool{}, map[uint64]bool{}
		var states []string
		for _, n := range h.cluster.Nodes() {
			st, err := n.Status(ctx)
			if err != nil {
				states = append(states, err.Error())
				indexes[0] = true
				continue
			}
			indexes[st.GetAppliedIndex()], hashes[st.GetStateHash()] = true, true
			states = append(states, fmt.Sprintf("%s: entry %d, hash %x", n.Name, st.GetAppliedIndex(), st.GetStateHash()))
		}
		if len(indexes) == 1 && !indexes[0] {
			if len(hashes) > 1 {
				h.failf("the nodes have different states: %s", strings.Join(states, "; "))
			}
			return
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			h.failf("the nodes do not reach the same log entry: %s", strings.Join(states, "; "))
			return
		}
	}
}

// These limit what a node may use more after the run than before it. Connections may linger, a snapshot
// may be in progress, and the heap has grown.
const (
	maxMoreFiles  = 100
	maxMoreMemory = 512 << 20 // bytes
)

// usage returns the files and the memory of each node that runs.
func (h *harness) usage() map[string]daemons.Usage {
	usage := map[string]daemons.Usage{}
	for _, n := range h.cluster.Nodes() {
		if u, err := n.Usage(); err == nil {
			usage[n.Name] = u
		}
	}
	return usage
}

func (h *harness) checkLeaks(before map[string]daemons.Usage) {
	for name, now := range h.usage() {
		if was := before[name]; now.Files > was.Files+maxMoreFiles || now.Memory > was.Memory+maxMoreMemory {
			h.failf("%s leaks files or memory: it uses %d files and %d MiB, and used %d files and %d MiB before the run",
				name, now.Files, now.Memory>>20, was.Files, was.Memory>>20)
		}
	}
}

// readHistories returns the operations of all client processes.
func (h *harness) readHistories() ([]*history.Op, error) {
	files, err := filepath.Glob(filepath.Join(h.dir, "history", "*.jsonl"))
	if err != nil {
		return nil, fmt.Errorf("find histories: %w", err)
	}
	ops, err := history.Read(files...)
	for _, o := range ops {
		if strings.HasPrefix(string(o.ID), skewedClient) {
			discardClaims(o)
		}
	}
	return ops, err
}

// discardClaims removes from an operation what its client could know only from its own clock: until when
// it had a hold, and that it still had the hold when it released it.
func discardClaims(o *history.Op) {
	o.LastValid = 0
	if o.Verb == "unlock" && o.Outcome == history.OK {
		o.Outcome = history.Unknown
	}
}

// checkHistories adds the verdicts of all checkers to the report.
func (h *harness) checkHistories(r *report.Run) {
	byWorkload := map[string][]*history.Op{}
	for _, o := range r.Operations {
		name, _, _ := strings.Cut(o.Object, "/")
		byWorkload[name] = append(byWorkload[name], o)
	}
	for _, l := range h.selectedWorkloads() {
		r.About[l.Name] = l.About
		r.Verdicts = append(r.Verdicts, load.CheckProgress(l, byWorkload[l.Name]))
		for _, v := range l.Check(byWorkload[l.Name]) {
			r.Verdicts = append(r.Verdicts, v)
			for _, name := range v.Unjudged {
				h.logf("the checker %q of %s had no %s to judge", v.Checker, v.Object, name)
				r.About[l.Name] += " This run had no " + name + " to judge."
			}
			r.FenceViolations += v.Counts[load.CountFenceViolations]
			r.LateWrites += v.Counts[load.CountLateWrites]
			r.Passes += v.Counts[load.CountPasses]
			r.LocalPasses += v.Counts[load.CountLocalPasses]
			if l.Name == "unfenced" {
				r.LostUpdates += v.Counts[load.CountLostUpdates]
			}
		}
	}
	paused := slices.ContainsFunc(r.Faults, func(f history.Fault) bool { return f.Kind == clientPaused })
	if len(byWorkload["unfenced"]) > 0 && paused && r.LostUpdates == 0 {
		h.failf("no update was lost without fencing: the faults were too weak to show anything")
	}
	switch {
	case h.delegation && r.LocalPasses == 0:
		h.failf("no lock was locked again without a commit: the run shows nothing about delegation")
	case !h.delegation && r.LocalPasses > 0:
		h.failf("%d locks were locked again without a commit, although no client may do that", r.LocalPasses)
	}
	slices.SortStableFunc(r.Verdicts, func(a, b load.Verdict) int {
		return strings.Compare(a.Object+a.Checker, b.Object+b.Checker)
	})
}

// findPanics returns the panics in the logs of all processes.
func (h *harness) findPanics() []string {
	var logs, found []string
	for _, n := range h.cluster.Nodes() {
		logs = append(logs, n.LogFile)
	}
	for _, c := range h.clients {
		logs = append(logs, c.LogFile)
	}
	if h.etcd != nil {
		for _, m := range h.etcd.Members() {
			logs = append(logs, m.LogFile)
		}
	}
	for _, path := range logs {
		text, err := os.ReadFile(path)
		if err != nil {
			found = append(found, err.Error())
			continue
		}
		for _, sign := range []string{"\npanic: ", "\nfatal error: ", "\nunexpected fault address"} {
			if i := bytes.Index(text, []byte(sign)); i >= 0 {
				found = append(found, fmt.Sprintf("%s: %s", path, text[i+1:min(len(text), i+2000)]))
			}
		}
	}
	return found
}

// writeReport writes the report to the terminal and, if the run has failed or has the flag -out, to
// index.html and run.json. It returns errRunFailed if the run has problems.
func (h *harness) writeReport(r *report.Run) error {
	fmt.Fprintln(h.out)
	if err := r.WriteText(h.out); err != nil {
		return err
	}
	failed := len(r.Problems()) > 0
	dir := h.reportDir
	if dir == "" {
		if !failed {
			return nil
		}
		dir = h.dir
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	for name, write := range map[string]func(io.Writer) error{"index.html": r.WriteHTML, "run.json": r.WriteJSON} {
		var text bytes.Buffer
		if err := write(&text); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text.Bytes(), 0o644); err != nil {
			return fmt.Errorf("write report: %w", err)
		}
	}
	fmt.Fprintf(h.out, "report: %s\n", filepath.Join(dir, "index.html"))
	if failed {
		return errRunFailed
	}
	return nil
}
