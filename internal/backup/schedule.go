package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/sleep"
)

const (
	retryInterval = 5 * time.Minute // delay after a failure, unless the schedule's interval is shorter
	readyInterval = time.Second     // how often Ready is polled while a backup is due

	// nameLayout is the time layout for the start of a scheduled backup's name, so that names sort chronologically.
	nameLayout = "coordd-20060102T150405Z"
)

// A ScheduleConfig configures a Schedule. All fields are required.
type ScheduleConfig struct {
	Dir      string // created if it is missing
	Interval time.Duration
	Keep     int // at least 1

	// NodeID is included in the file names. This lets nodes share a directory, and keeps a new, empty cluster
	// from displacing the backups of a lost one.
	NodeID string

	Ready  func() bool                            // reports whether the node's state is current; a backup waits until it is
	Write  func(context.Context, io.Writer) error // writes a backup
	Logger *slog.Logger
}

// A Schedule writes backups to a directory, and deletes its old ones. It keeps no state outside that directory,
// so a restart neither delays nor triggers a backup. A nil Schedule does nothing.
type Schedule struct {
	cfg    ScheduleConfig
	status atomic.Pointer[Status]
}

// A Status describes a Schedule.
type Status struct {
	Interval time.Duration // 0 if there is no schedule
	Last     time.Time     // when the last good backup was taken; zero if there is none
	Failure  string        // why the last attempt failed, or ""
}

// NewSchedule returns a Schedule, which does nothing until Run.
func NewSchedule(cfg ScheduleConfig) *Schedule {
	s := &Schedule{cfg: cfg}
	s.status.Store(&Status{Interval: cfg.Interval})
	return s
}

// Status returns the current status. It does not block.
func (s *Schedule) Status() Status {
	if s == nil {
		return Status{}
	}
	return *s.status.Load()
}

// Run writes backups until ctx is cancelled. It logs failures and retries.
func (s *Schedule) Run(ctx context.Context) {
	if s == nil {
		return
	}
	last := s.lastGood(ctx)
	s.status.Store(&Status{Interval: s.cfg.Interval, Last: last})
	next := time.Until(last.Add(s.cfg.Interval))
	for sleep.For(ctx, next) {
		next = s.attempt(ctx)
	}
}

// attempt tries to write a backup, and returns the time until the next attempt.
func (s *Schedule) attempt(ctx context.Context) time.Duration {
	if !s.cfg.Ready() {
		return readyInterval
	}
	began, status := time.Now(), Status{Interval: s.cfg.Interval, Last: s.Status().Last}
	next := min(s.cfg.Interval, retryInterval)
	err := s.write(ctx, began)
	if err == nil {
		// The backup counts as successful even if deleting old backups fails, because an early retry would only fill
		// the directory faster.
		err = s.prune(began)
		status.Last, next = began, s.cfg.Interval-time.Since(began)
	}
	if err != nil && ctx.Err() == nil {
		status.Failure = err.Error()
		s.cfg.Logger.Error("the scheduled backup failed: check that --backup-dir is writable and has free space", "err", err, "next_attempt_in", next)
	}
	s.status.Store(&status)
	return next
}

func (s *Schedule) write(ctx context.Context, now time.Time) error {
	if err := durable.MakeDir(s.cfg.Dir); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	path := filepath.Join(s.cfg.Dir, now.UTC().Format(nameLayout)+s.nameSuffix())
	// Only this node uses the name. An exclusive rename could leave an empty file on a disk without hard links.
	f, err := durable.Create(path, true)
	if err != nil {
		return err
	}
	defer f.Close()
	header, size, err := Save(f, func(w io.Writer) error { return s.cfg.Write(ctx, w) }, stopWriter(ctx.Err))
	if err != nil {
		return err
	}
	s.cfg.Logger.Info("wrote a backup", "file", path, "bytes", size, "index", header.Index, "took", time.Since(now))
	return nil
}

func (s *Schedule) nameSuffix() string { return "-" + s.cfg.NodeID + ".backup" }

// A scheduledFile is a file that a Schedule has written.
type scheduledFile struct {
	path  string
	taken time.Time
}

// list returns this schedule's backups, newest first. It omits files with a timestamp in the future. Such files were
// written while the clock was wrong, and would displace the backups that really are the newest.
func (s *Schedule) list(now time.Time) (files []scheduledFile, err error) {
	entries, err := os.ReadDir(s.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	for _, e := range slices.Backward(entries) {
		stamp, own := strings.CutSuffix(e.Name(), s.nameSuffix())
		if taken, err := time.Parse(nameLayout, stamp); own && err == nil && e.Type().IsRegular() && !taken.After(now) {
			files = append(files, scheduledFile{filepath.Join(s.cfg.Dir, e.Name()), taken})
		}
	}
	return files, nil
}

// prune deletes all but the newest backups, and returns the last error.
func (s *Schedule) prune(now time.Time) error {
	files, last := s.list(now)
	for _, f := range files[min(s.cfg.Keep, len(files)):] {
		if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			last = fmt.Errorf("delete old backup: %w", err)
		}
	}
	return last
}

// lastGood returns when the newest intact backup was taken, or the zero time.
func (s *Schedule) lastGood(ctx context.Context) time.Time {
	files, _ := s.list(time.Now()) // if the error persists, the first attempt reports it
	for _, f := range files {
		file, err := os.Open(f.path)
		if err == nil {
			_, _, err = Inspect(io.TeeReader(file, stopWriter(ctx.Err)))
			_ = file.Close() // the file was only read
		}
		if err == nil {
			return f.taken
		}
		if ctx.Err() != nil {
			break
		}
		s.cfg.Logger.Warn("an earlier backup cannot be used", "file", f.path, "err", err)
	}
	return time.Time{}
}

// A stopWriter discards its input, and fails once its function returns an error.
type stopWriter func() error

func (stop stopWriter) Write(b []byte) (int, error) {
	if err := stop(); err != nil {
		return 0, err
	}
	return len(b), nil
}
