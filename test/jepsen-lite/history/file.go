package history

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Now returns the time on the clock that all histories use. A simulation replaces it by its virtual clock.
var Now = monotonicNow //nolint:gochecknoglobals // as time.Now, it is called everywhere

func monotonicNow() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(fmt.Sprintf("read the monotonic clock: %v", err)) // every Linux has this clock
	}
	return t.Nano()
}

// A Recorder writes the history of one process. Several goroutines may use it at the same time.
type Recorder struct {
	process string
	file    *os.File
	lastID  atomic.Uint64

	mu  sync.Mutex
	err error // all errors of write
}

// NewRecorder returns a recorder that appends to the file at path. No two processes of a run may
// have the same name, not even if one replaces the other.
func NewRecorder(path, process string) (*Recorder, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open history: %w", err)
	}
	return &Recorder{process: process, file: f}, nil
}

// Call records that an operation begins, and returns the operation with its ID and the time. Use it
// right before the call of the product.
func (r *Recorder) Call(o Op) *Op {
	o.ID = ID(fmt.Sprintf("%s.%d", r.process, r.lastID.Add(1)))
	o.Call = Now()
	r.write(&o)
	return &o
}

// Return records the result of an operation, with the fields that the caller has set since Call.
func (r *Recorder) Return(o *Op, outcome Outcome, err error) {
	o.Return, o.Outcome = Now(), outcome
	if err != nil {
		o.Error = err.Error()
	}
	r.write(o)
}

func (r *Recorder) write(o *Op) {
	line, err := json.Marshal(o)
	if err == nil {
		_, err = r.file.Write(append(line, '\n'))
	}
	if err != nil {
		r.mu.Lock()
		r.err = errors.Join(r.err, err)
		r.mu.Unlock()
	}
}

// Close closes the file. It returns an error if any operation could not be written.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := errors.Join(r.err, r.file.Close()); err != nil {
		return fmt.Errorf("write history: %w", err)
	}
	return nil
}

// Read reads the histories of several processes and merges them, ordered by the time of the call.
func Read(paths ...string) ([]*Op, error) {
	var all []*Op
	for _, path := range paths {
		ops, err := readFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, ops...)
	}
	slices.SortStableFunc(all, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
	return all, nil
}

func readFile(path string) ([]*Op, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	ops, err := decode(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("read history %s: %w", path, err)
	}
	return ops, nil
}

// decode joins the two lines of each operation.
func decode(r io.Reader) ([]*Op, error) {
	byID := map[ID]*Op{}
	var ops []*Op
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return ops, nil // without the last line if it is incomplete: the process was killed
		}
		if err != nil {
			return nil, err
		}
		o := &Op{}
		if err := json.Unmarshal(line, o); err != nil {
			return nil, fmt.Errorf("line %q: %w", line, err)
		}
		called := byID[o.ID]
		switch {
		case o.Outcome == "" && called == nil:
			o.Return, o.Outcome = Never, Unknown
			byID[o.ID] = o
			ops = append(ops, o)
		case o.Outcome != "" && called == nil:
			return nil, fmt.Errorf("operation %s returned, but was never called", o.ID)
		case o.Outcome != "" && called.Return == Never:
			*called = *o
		default:
			return nil, fmt.Errorf("operation %s was called or returned twice", o.ID)
		}
	}
}
