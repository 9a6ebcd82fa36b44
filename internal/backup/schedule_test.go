package backup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func writeEmpty(_ context.Context, to io.Writer) error {
	w, err := NewWriter(to, Header{})
	if err != nil {
		return err
	}
	return w.Close()
}

// hourly configures a schedule that keeps two backups.
func hourly(t *testing.T) ScheduleConfig {
	return ScheduleConfig{
		Dir: t.TempDir(), Interval: time.Hour, Keep: 2, NodeID: "a",
		Ready: func() bool { return true }, Write: writeEmpty, Logger: slog.New(slog.DiscardHandler),
	}
}

// runFor runs a new schedule for some virtual time, as one process of a node would.
func runFor(t *testing.T, cfg ScheduleConfig, d time.Duration) Status {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	s := NewSchedule(cfg)
	s.Run(ctx)
	return s.Status()
}

// takenAt returns the name of a backup from the day on which a bubble begins.
func takenAt(hhmm string) string { return "coordd-20000101T" + hhmm + "00Z-a.backup" }

func putFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("no backup"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if slices.Sort(want); err != nil || !slices.Equal(got, want) {
		t.Errorf("the directory has %q, %v, want %q", got, err, want)
	}
}

func TestScheduleDeletesOnlyItsOldFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := hourly(t)
		others := []string{
			"notes", "coordd-by-hand-a.backup", "coordd-19990101T000000Z-a.backup.gz", "coordd-20990101T000000Z-a.backup",
			"coordd-19990101T000000Z-b.backup",
		}
		putFiles(t, cfg.Dir, append(others, "coordd-19990101T000000Z-a.backup")...)
		runFor(t, cfg, 150*time.Minute)
		wantFiles(t, cfg.Dir, append(others, takenAt("0100"), takenAt("0200"))...)
	})
}

func TestScheduleContinuesAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, began := hourly(t), time.Now()
		runFor(t, cfg, 10*time.Minute)
		if got := runFor(t, cfg, 10*time.Minute); !got.Last.Equal(began) {
			t.Errorf("the last backup is from %v, want %v", got.Last, began)
		}
		wantFiles(t, cfg.Dir, takenAt("0000"))
		putFiles(t, cfg.Dir, takenAt("0000")) // a damaged backup does not count
		runFor(t, cfg, time.Minute)
		wantFiles(t, cfg.Dir, takenAt("0000"), takenAt("0020"))
	})
}

func TestScheduleKeepsLastGoodBackup(t *testing.T) {
	for failure, result := range map[string]error{"no space left": syscall.ENOSPC, "damaged backup": nil} {
		synctest.Test(t, func(t *testing.T) {
			cfg, began, attempts := hourly(t), time.Now(), 0
			var log strings.Builder
			cfg.Keep, cfg.Logger = 1, slog.New(slog.NewTextHandler(&log, nil))
			cfg.Write = func(ctx context.Context, w io.Writer) error {
				if attempts++; attempts == 1 || attempts > 3 {
					return writeEmpty(ctx, w)
				}
				_, _ = io.WriteString(w, magic)
				return result
			}
			got := runFor(t, cfg, 61*time.Minute)
			if !got.Last.Equal(began) || !strings.Contains(got.Failure, failure) || !strings.Contains(log.String(), failure) {
				t.Errorf("the status is %+v, want %q there and in the log:\n%s", got, failure, &log)
			}
			wantFiles(t, cfg.Dir, takenAt("0000"))
			if got := runFor(t, cfg, 6*time.Minute); got.Failure != "" {
				t.Errorf("after a good attempt the status is %+v", got)
			}
			wantFiles(t, cfg.Dir, takenAt("0106"))
		})
	}
}

func TestScheduleWaitsUntilReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, began := hourly(t), time.Now()
		cfg.Ready = func() bool { return time.Since(began) >= time.Minute }
		runFor(t, cfg, 2*time.Minute)
		wantFiles(t, cfg.Dir, takenAt("0001"))
	})
}

// However often an attempt fails, and for whatever reason, the directory keeps exactly the files that it had.
func TestFailedAttemptsChangeNothing(t *testing.T) {
	for _, errno := range []error{syscall.EACCES, syscall.EMFILE, syscall.ENOSPC, syscall.EIO} {
		synctest.Test(t, func(t *testing.T) {
			cfg := hourly(t)
			runFor(t, cfg, 90*time.Minute)
			cfg.Keep, cfg.Write = 1, func(ctx context.Context, w io.Writer) error { return errors.Join(writeEmpty(ctx, w), errno) }
			if got := runFor(t, cfg, 42*time.Minute); got.Failure != errno.Error() {
				t.Errorf("the status is %+v, want the failure %q", got, errno)
			}
			wantFiles(t, cfg.Dir, takenAt("0000"), takenAt("0100"))
		})
	}
}
