package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

const (
	failoverClients = 16 // goroutines with a lock each
	vanishedLeaders = 6
	killedEtcd      = 3

	// timeBetweenLosses begins when the last lost leader is started again, whether or not it catches up in that time.
	timeBetweenLosses = 1500 * time.Millisecond

	// An outage has ended when there were more than enoughGrants for each caller after it, and calmTime has passed.
	calmTime     = 200 * time.Millisecond
	enoughGrants = 3
	outageLimit  = time.Minute
)

// The rows of the table, which the flag -only selects.
const (
	killedRow   = "coordd: process killed"
	vanishedRow = "coordd: stopped answering"
	etcdRow     = "etcd: process killed"
)

var errLeaderChanged = errors.New("the leader changed before the trial; the machine may be too busy")

// A failoverReport has the outages after the loss of leaders. Its nodes and clients are under load.
type failoverReport struct {
	Engine   string   `json:"engine"`
	Killed   []outage `json:"killed"`   // the leader's process was killed
	Vanished []outage `json:"vanished"` // the leader was stopped: its connections stay open, and nobody answers
	Etcd     []outage `json:"etcd"`     // as Killed, with etcd and clientv3/concurrency
}

// An outage has the times since a leader was lost. Times that were not found are 0.
type outage struct {
	Noticed   time.Duration `json:"noticed_ns"`   // another node knows
	Elected   time.Duration `json:"elected_ns"`   // it has won
	Committed time.Duration `json:"committed_ns"` // its first entry is committed, so that it serves clients
	Found     time.Duration `json:"found_ns"`     // the client is connected to it
	Granted   time.Duration `json:"granted_ns"`   // the next grant of a lock

	Others map[string]time.Duration `json:"others_ns,omitempty"` // as Granted, for the clients other than Go's
}

// measureFailover loses leaders of coordd in both ways, and kills some of etcd.
func (b *bench) measureFailover(ctx context.Context) error {
	r := &failoverReport{Engine: b.engine}
	b.report.Failover = r
	if err := r.measureCoordd(ctx, b); err != nil {
		return err
	}
	if err := r.measureEtcd(ctx, b); err != nil {
		return err
	}
	r.print(b)
	if len(r.Vanished) > 0 {
		r.printClients(b)
	}
	return nil
}

func (r *failoverReport) measureCoordd(ctx context.Context, b *bench) (err error) {
	dir, err := b.newDir("failover")
	if err != nil {
		return err
	}
	flags, stopEngine, err := b.startEngine(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopEngine(), os.RemoveAll(dir)) }()
	d, err := daemons.StartWithRedis(ctx, b.coordd, dir, nodes, append(flags, "--log-format", "json", "--log-level", "debug")...) // for readLog
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Stop()) }()
	found := &timeLog{}
	c, err := client.Dial(ctx, d.Target(), client.WithName("bench"), client.WithTTL(sessionTTL), client.WithLogger(slog.New(found)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	load := startLoad(ctx, failoverClients, 0, func(i int) mutex { return loop.Awaited(c.Mutex(fmt.Sprintf("own/%d", i))) })
	defer func() { err = errors.Join(err, load.stop()) }()

	for i := range b.kills + vanishedLeaders {
		row, signal, to := killedRow, syscall.SIGKILL, &r.Killed
		if i >= b.kills {
			row, signal, to = vanishedRow, syscall.SIGSTOP, &r.Vanished
		}
		if !b.only.MatchString(row) {
			continue
		}
		if i%4 == 0 {
			b.progress("losing leader %d of %d (%v)", i+1, b.kills+vanishedLeaders, signal)
		}
		o, err := b.loseLeader(ctx, d, load, found, signal)
		if errors.Is(err, errLeaderChanged) {
			o, err = b.loseLeader(ctx, d, load, found, signal)
		}
		if err != nil {
			return err
		}
		*to = append(*to, o)
	}
	for _, n := range d.Nodes() { // a node cannot shut down gracefully right after it starts
		err = errors.Join(err, n.AwaitReady(ctx))
	}
	return err
}

// loseLeader waits for timeBetweenLosses, sends the leader a signal, measures the outage, and starts the node again.
func (b *bench) loseLeader(ctx context.Context, d *daemons.Cluster, goLoad *load, found *timeLog, signal syscall.Signal) (o outage, err error) {
	leader, err := d.Leader(ctx)
	if err != nil {
		return o, err
	}
	var others map[string]*load
	if signal == syscall.SIGSTOP {
		s := &system{}
		defer func() { err = errors.Join(err, s.close()) }()
		if others, err = b.startOtherLoads(ctx, s, d, leader); err != nil {
			return o, err
		}
	}
	time.Sleep(timeBetweenLosses)
	if st, err := leader.Status(ctx); err == nil && !st.GetLeading() {
		return o, errLeaderChanged
	}
	lost := time.Now()
	if err := leader.Signal(signal); err != nil {
		return o, err
	}
	if o.Granted, err = goLoad.awaitGrant(ctx, lost); err != nil {
		return o, err
	}
	o.Others = make(map[string]time.Duration)
	for name, l := range others {
		if o.Others[name], err = l.awaitGrant(ctx, lost); err != nil {
			return o, fmt.Errorf("%s: %w", name, err)
		}
	}
	o.Found = found.firstAfter(lost)
	for _, n := range d.Nodes() {
		if n != leader {
			if err := o.readLog(n.LogFile, lost); err != nil {
				return o, err
			}
		}
	}
	if signal == syscall.SIGKILL {
		<-leader.Done()
	} else if err := leader.Kill(); err != nil {
		return o, err
	}
	return o, leader.Start()
}

// readLog finds out from the log of a node what happened after the leader was lost.
func (o *outage) readLog(file string, lost time.Time) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		var line struct {
			Time    time.Time `json:"time"`
			Message string    `json:"msg"`
			Leader  string    `json:"leader"`
			Leading bool      `json:"leading"`
		}
		if json.Unmarshal(lines.Bytes(), &line) != nil || line.Time.Before(lost) {
			continue // also lines that the runtime has written
		}
		first := func(to *time.Duration) {
			if since := line.Time.Sub(lost); *to == 0 || since < *to {
				*to = since
			}
		}
		switch {
		case line.Message == "the leader's process has ended", line.Message == "heartbeat timeout reached, starting election":
			first(&o.Noticed)
		case line.Message == "leadership" && line.Leading:
			first(&o.Committed)
		case line.Message == "leadership" && line.Leader != "":
			first(&o.Elected)
		}
	}
	return nil
}

func (r *failoverReport) measureEtcd(ctx context.Context, b *bench) (err error) {
	if !b.only.MatchString(etcdRow) {
		return nil
	}
	dir, err := b.newDir("failover-etcd")
	if err != nil {
		return err
	}
	e, err := startEtcd(ctx, b, dir)
	if err != nil {
		return err
	}
	s := &system{}
	s.onClose(func() error { return errors.Join(e.Stop(), os.RemoveAll(dir)) })
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.openConcurrency(ctx, e.Endpoints()); err != nil {
		return err
	}
	load := startLoad(ctx, failoverClients, 0, func(i int) mutex { return s.mutex(i, fmt.Sprintf("own/%d", i)) })
	s.onClose(load.stop)
	b.progress("killing %d leaders of etcd", killedEtcd)
	for range killedEtcd {
		leader, err := e.Leader(ctx)
		if err != nil {
			return err
		}
		lost := time.Now()
		if err := leader.Kill(); err != nil {
			return err
		}
		granted, err := load.awaitGrant(ctx, lost)
		if err != nil {
			return err
		}
		r.Etcd = append(r.Etcd, outage{Granted: granted})
		if err := errors.Join(leader.Start(), leader.AwaitReady(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// A load has the times of the grants to callers that lock and unlock their own locks.
type load struct {
	callers int
	end     context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	grants []time.Time // in order
}

func startLoad(ctx context.Context, callers int, pause time.Duration, open func(i int) mutex) *load {
	l := &load{callers: callers}
	ctx, l.end = context.WithCancel(ctx)
	for i := range callers {
		l.running.Go(func() {
			for m := open(i); ctx.Err() == nil; time.Sleep(pause) {
				if _, err := m.Lock(ctx); err != nil {
					continue // the outcome may be unknown after the loss of the leader
				}
				l.recordGrant()
				_ = m.Unlock(ctx) // the same
			}
		})
	}
	return l
}

func (l *load) recordGrant() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants = append(l.grants, time.Now())
}

func (l *load) stop() error {
	l.end()
	l.running.Wait()
	return nil
}

// awaitGrant waits until locks are granted again after the leader was lost, and returns how long that
// took. The last answers of the old leader do not count: the outage is the longest time without grants.
func (l *load) awaitGrant(ctx context.Context, lost time.Time) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, outageLimit)
	defer cancel()
	for {
		select {
		case <-time.After(calmTime / 10):
		case <-ctx.Done():
			return 0, fmt.Errorf("no lock is granted after the loss of a leader: %w", context.Cause(ctx))
		}
		l.mu.Lock()
		before, _ := slices.BinarySearchFunc(l.grants, lost, time.Time.Compare)
		since := l.grants[max(0, before-1):]
		l.mu.Unlock()
		end := endOfLongestGap(since)
		if len(since)-end > enoughGrants*l.callers && time.Since(since[end]) >= calmTime {
			return since[end].Sub(lost), nil
		}
	}
}

// endOfLongestGap returns the index of the time before which the longest time passes.
func endOfLongestGap(times []time.Time) (end int) {
	longest := time.Duration(-1)
	for i := 1; i < len(times); i++ {
		if gap := times[i].Sub(times[i-1]); gap > longest {
			end, longest = i, gap
		}
	}
	return end
}

// A timeLog is a slog.Handler that notes when the client has connected to the cluster.
type timeLog struct {
	mu    sync.Mutex
	times []time.Time
}

// Enabled implements slog.Handler.
func (*timeLog) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements slog.Handler.
func (l *timeLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "connected to the cluster" {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.times = append(l.times, r.Time)
	}
	return nil
}

// WithAttrs implements slog.Handler.
func (l *timeLog) WithAttrs([]slog.Attr) slog.Handler { return l }

// WithGroup implements slog.Handler.
func (l *timeLog) WithGroup(string) slog.Handler { return l }

func (l *timeLog) firstAfter(t time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range l.times {
		if at.After(t) {
			return at.Sub(t)
		}
	}
	return 0
}

func (r *failoverReport) print(b *bench) {
	fmt.Fprintf(b.text, "Loss of the leader while %d goroutines lock and unlock: ms until each step, median (longest).\n"+
		"coordd loses each leader %v after the last one was started again.\n\n", failoverClients, timeBetweenLosses)
	t := table{texts: 1}
	t.add("leader lost", "times", "noticed", "elected", "first commit", "client connected", "next grant")
	for _, row := range []struct {
		name    string
		outages []outage
	}{
		{killedRow, r.Killed}, {vanishedRow, r.Vanished}, {etcdRow, r.Etcd},
	} {
		cells := []string{row.name, fmt.Sprint(len(row.outages))}
		for _, step := range []func(outage) time.Duration{
			func(o outage) time.Duration { return o.Noticed }, func(o outage) time.Duration { return o.Elected },
			func(o outage) time.Duration { return o.Committed }, func(o outage) time.Duration { return o.Found },
			func(o outage) time.Duration { return o.Granted },
		} {
			cells = append(cells, summarizeStep(row.outages, step))
		}
		t.add(cells...)
	}
	t.print(b.text)
}

// summarizeStep returns the median and the maximum, or "" if the step was never found.
func summarizeStep(outages []outage, step func(outage) time.Duration) string {
	var times []time.Duration
	for _, o := range outages {
		if t := step(o); t != 0 {
			times = append(times, t)
		}
	}
	if len(times) == 0 {
		return ""
	}
	slices.Sort(times)
	return fmt.Sprintf("%s (%s)", formatMilliseconds(times[len(times)/2]), formatMilliseconds(times[len(times)-1]))
}
