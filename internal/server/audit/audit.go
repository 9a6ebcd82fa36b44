package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	queueLength      = 4096
	repeatWindow     = 10 * time.Second // identical rejections within this window are only counted
	maxRepeats       = 4096             // maximum number of distinct rejections being tracked
	minErrorInterval = 10 * time.Second // minimum time between log messages about lost lines
)

// ErrClosed is returned by Reopen after Close.
var ErrClosed = errors.New("audit log is closed")

// Stderr is a special path that selects standard error.
const Stderr = "stderr"

// A Decision says whether a call was allowed.
type Decision string

// Decisions.
const (
	Allowed         Decision = "allowed"
	Refused         Decision = "refused"         // the caller is known, but lacks permission
	Unauthenticated Decision = "unauthenticated" // the caller is unknown
)

// An Entry is one line of the audit log. The writer adds the time.
type Entry struct {
	Principal string   `json:"principal"`
	Workload  string   `json:"workload,omitempty"` // "issuer:subject" of the caller's JWT
	Address   string   `json:"address"`            // the client's address
	Via       string   `json:"via,omitempty"`      // the node that forwarded the call to this one
	Verb      string   `json:"verb,omitempty"`     // read, acquire or admin
	Resource  string   `json:"resource,omitempty"` // kind/name
	Method    string   `json:"method"`
	Detail    string   `json:"detail,omitempty"` // what the method does to the resource, such as the hold that it revokes
	Decision  Decision `json:"decision"`
	Reason    string   `json:"reason,omitempty"`
	Index     uint64   `json:"index"` // the log index of the change; 0 if the call changed nothing
}

// A line is an Entry as it is written to the file.
type line struct {
	Time string `json:"time"`
	Entry
	Count int64 `json:"count,omitempty"` // number of identical entries that were suppressed
}

type queuedEntry struct {
	Entry
	time time.Time // when Record was called
}

// A Log is an audit log. It is safe for concurrent use. A nil Log records nothing.
type Log struct {
	path   string
	logger *slog.Logger
	all    bool

	queue   chan queuedEntry
	dropped atomic.Int64 // entries dropped because the queue was full
	reopen  chan chan error
	stop    chan struct{}
	closing sync.Once
	writing sync.WaitGroup
}

// Open opens the audit log at path. If path is [Stderr], the log is written to stderr. The all
// argument sets the result of [Log.RecordsAll].
func Open(path string, stderr io.Writer, all bool, logger *slog.Logger) (*Log, error) {
	l := &Log{
		path: path, all: all, logger: logger, queue: make(chan queuedEntry, queueLength),
		reopen: make(chan chan error), stop: make(chan struct{}),
	}
	w := &writer{log: l, out: stderr, repeats: make(map[Entry]*repeat)}
	if path != Stderr {
		if err := w.open(); err != nil {
			return nil, err
		}
	}
	l.writing.Go(w.run)
	return l, nil
}

// RecordsAll reports whether callers should record every decision. If not, they omit the frequent
// and harmless ones: allowed reads and acquisitions.
func (l *Log) RecordsAll() bool { return l != nil && l.all }

// Record queues an entry to be written. It never blocks.
func (l *Log) Record(e Entry) {
	if l == nil {
		return
	}
	select {
	case l.queue <- queuedEntry{e, time.Now()}:
	default:
		l.dropped.Add(1)
	}
}

// RecordRefusedPeer records that the peer port rejected a connection. node is the id that the
// remote side claimed.
func (l *Log) RecordRefusedPeer(address, node, reason string) {
	l.Record(Entry{Principal: node, Address: address, Method: "peer", Decision: Unauthenticated, Reason: reason})
}

// Reopen reopens the file at the log's path. Call it after the old file has been renamed.
func (l *Log) Reopen() error {
	if l == nil || l.path == Stderr {
		return nil
	}
	done := make(chan error, 1)
	select {
	case l.reopen <- done:
		return <-done
	case <-l.stop:
		return ErrClosed
	}
}

// Close writes all previously recorded entries and closes the file.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.closing.Do(func() { close(l.stop) })
	l.writing.Wait()
	return nil
}

// A writer writes the entries of a Log. All its methods run in one goroutine.
type writer struct {
	log     *Log
	out     io.Writer
	file    *os.File          // the same as out, or nil if out is stderr
	repeats map[Entry]*repeat // rejections within the last repeatWindow, keyed without the client's port
	extra   int64             // rejections that arrived while repeats was full

	lastError time.Time // when the last message about lost lines was logged
	lost      int64     // lines lost since lastError
}

// A repeat counts the duplicates of a rejection that has already been written.
type repeat struct {
	until time.Time // end of the window
	count int64
}

func (w *writer) run() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case e := <-w.log.queue:
			w.handle(e)
		case now := <-tick.C:
			w.writeCounts(now)
		case done := <-w.log.reopen:
			done <- w.open()
		case <-w.log.stop:
			w.finish()
			return
		}
	}
}

// finish writes the rest of the queue and closes the file.
func (w *writer) finish() {
	for len(w.log.queue) > 0 {
		w.handle(<-w.log.queue)
	}
	w.writeCounts(time.Now().Add(repeatWindow))
	if w.file != nil {
		_ = w.file.Close() // writes are unbuffered, so there is nothing to flush
	}
}

// open opens the file at the log's path. If that fails, the writer keeps using its current file.
func (w *writer) open() error {
	f, err := os.OpenFile(w.log.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open audit log: %w", err)
	}
	if w.file != nil {
		_ = w.file.Close() // writes are unbuffered, so there is nothing to flush
	}
	w.out, w.file = f, f
	return nil
}

// handle writes an entry, or counts it if it repeats an earlier rejection.
func (w *writer) handle(e queuedEntry) {
	if e.Decision != Allowed {
		key := e.Entry
		if host, _, err := net.SplitHostPort(key.Address); err == nil {
			key.Address = host // a client that reconnects gets a different port
		}
		switch r := w.repeats[key]; {
		case r != nil:
			r.count++
			return
		case len(w.repeats) == maxRepeats:
			w.extra++
			return
		}
		w.repeats[key] = &repeat{until: e.time.Add(repeatWindow)}
	}
	w.write(line{Time: formatTime(e.time), Entry: e.Entry})
}

// writeCounts writes the counts of suppressed rejections and dropped entries. It forgets rejections
// whose window has expired, so that their next occurrence is written in full.
func (w *writer) writeCounts(now time.Time) {
	// order-free: each refusal has a line of its own
	for e, r := range w.repeats {
		if now.Before(r.until) {
			continue
		}
		delete(w.repeats, e)
		if r.count > 0 {
			w.write(line{Time: formatTime(now), Entry: e, Count: r.count})
		}
	}
	if w.extra > 0 {
		w.write(line{Time: formatTime(now), Entry: Entry{Method: "audit", Decision: Refused, Reason: "too many distinct refusals to list individually"}, Count: w.extra})
		w.extra = 0
	}
	if n := w.log.dropped.Swap(0); n > 0 {
		w.write(line{Time: formatTime(now), Entry: Entry{Method: "audit", Reason: "entries arrived faster than they could be written"}, Count: n})
	}
}

func (w *writer) write(l line) {
	data, err := json.Marshal(l)
	if err == nil {
		_, err = w.out.Write(append(data, '\n'))
	}
	if err == nil {
		return
	}
	w.lost++
	if now := time.Now(); now.Sub(w.lastError) >= minErrorInterval {
		w.log.logger.Error("audit log: lines could not be written and are lost", "lines", w.lost, "err", err)
		w.lastError, w.lost = now, 0
	}
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
