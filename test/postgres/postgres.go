// Package postgres starts PostgreSQL servers for tests and benchmarks. Each server has its data and its
// Unix socket in a temporary directory, so it needs no port and leaves nothing behind.
package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

const (
	debianInitdb = "/usr/lib/postgresql/*/bin/initdb" // one for each version
	timeout      = 2 * time.Minute                    // for a start, and for a stop
	ready        = "database system is ready to accept connections"
)

// ErrNotInstalled is returned by Start if the machine has no PostgreSQL.
var ErrNotInstalled = errors.New("PostgreSQL is not installed: apt-get install postgresql")

// A Server is a PostgreSQL server that runs.
type Server struct {
	programs string // directory of initdb and postgres
	dir      string
	account  *syscall.SysProcAttr // the user postgres if this process is root; nil otherwise
	cmd      *exec.Cmd
	log      *serverLog
	ended    chan error // result of cmd.Wait
}

// Start starts a server and returns when it accepts connections. Its data do not survive a crash of the
// machine. The settings have the form NAME=VALUE.
func Start(ctx context.Context, settings ...string) (*Server, error) {
	programs, err := find(debianInitdb)
	if err != nil {
		return nil, err
	}
	s := &Server{programs: programs, log: &serverLog{ready: make(chan struct{})}, ended: make(chan error, 1)}
	if err := s.start(ctx, settings); err != nil {
		return nil, errors.Join(fmt.Errorf("start PostgreSQL: %w", err), s.Stop())
	}
	return s, nil
}

// find returns the directory with the programs of the newest PostgreSQL that matches the pattern, or of
// the one on PATH.
func find(pattern string) (dir string, err error) {
	found, err := filepath.Glob(pattern)
	if err != nil {
		return "", fmt.Errorf("find PostgreSQL: %w", err)
	}
	version := func(initdb string) float64 {
		v, _ := strconv.ParseFloat(filepath.Base(filepath.Dir(filepath.Dir(initdb))), 64) // 0 if it is no number
		return v
	}
	if len(found) > 0 {
		newest := slices.MaxFunc(found, func(a, b string) int { return int(10 * (version(a) - version(b))) })
		return filepath.Dir(newest), nil
	}
	initdb, err := exec.LookPath("initdb")
	if err == nil {
		initdb, err = filepath.EvalSymlinks(initdb)
	}
	if err != nil {
		return "", fmt.Errorf("%w (%w)", ErrNotInstalled, err)
	}
	return filepath.Dir(initdb), nil
}

// URL returns the URL with which a driver connects.
func (s *Server) URL() string {
	q := url.Values{"host": {s.dir}, "user": {"postgres"}, "sslmode": {"disable"}}
	return "postgres:///postgres?" + q.Encode()
}

func (s *Server) start(ctx context.Context, settings []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if s.dir, err = os.MkdirTemp("", "coordd-postgres-"); err != nil {
		return err
	}
	if err := s.changeOwner(); err != nil {
		return fmt.Errorf("run as the user postgres, because root may not: %w", err)
	}
	data := filepath.Join(s.dir, "data")
	initdb := s.command(ctx, "initdb", "-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	initdb.Stdout = s.log
	if err := initdb.Run(); err != nil {
		return fmt.Errorf("run initdb: %w\n%s", err, s.log)
	}
	args := []string{"-D", data, "-k", s.dir, "-F"}
	for _, setting := range slices.Concat([]string{
		"listen_addresses=", "synchronous_commit=off", "full_page_writes=off", "shared_buffers=16MB",
	}, settings) {
		args = append(args, "-c", setting)
	}
	s.cmd = s.command(context.WithoutCancel(ctx), "postgres", args...) // Stop ends the server, and not ctx
	if err := s.cmd.Start(); err != nil {
		s.cmd = nil
		return err
	}
	go func() { s.ended <- s.cmd.Wait() }()
	select {
	case <-s.log.ready:
		return nil
	case err := <-s.ended:
		s.ended <- nil // for Stop
		return fmt.Errorf("it ended: %w\n%s", err, s.log)
	case <-ctx.Done():
		return fmt.Errorf("%w\n%s", context.Cause(ctx), s.log)
	}
}

// changeOwner gives the directory to the user postgres if this process is root.
func (s *Server) changeOwner() error {
	if os.Geteuid() != 0 {
		return nil
	}
	account, err := user.Lookup("postgres")
	if err != nil {
		return err
	}
	uid, err := strconv.ParseUint(account.Uid, 10, 32)
	if err != nil {
		return err
	}
	gid, err := strconv.ParseUint(account.Gid, 10, 32)
	if err != nil {
		return err
	}
	s.account = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	return os.Chown(s.dir, int(uid), int(gid))
}

func (s *Server) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(s.programs, name), args...)
	cmd.Dir = s.dir // the postgres user might not have access to the current directory
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.Stderr = s.log
	cmd.SysProcAttr = s.account
	return cmd
}

// Stop ends the server and removes its data. SIGINT closes all connections. If that is not enough, SIGQUIT
// also ends the server's own processes.
func (s *Server) Stop() (err error) {
	if s.cmd != nil {
		if err = s.endWith(syscall.SIGINT); err != nil {
			err = errors.Join(err, s.endWith(syscall.SIGQUIT))
		}
	}
	if s.dir != "" {
		err = errors.Join(err, os.RemoveAll(s.dir))
	}
	return err
}

func (s *Server) endWith(sig syscall.Signal) error {
	if err := s.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop PostgreSQL: %w", err)
	}
	select {
	case err := <-s.ended:
		s.ended <- nil // the error is reported once
		if err != nil {
			return fmt.Errorf("stop PostgreSQL: %w", err)
		}
		return nil
	case <-time.After(timeout):
		return fmt.Errorf("stop PostgreSQL: it still runs after %v", sig)
	}
}

// Log returns the end of the server's output.
func (s *Server) Log() string { return s.log.String() }

// A serverLog keeps the output of a server.
type serverLog struct {
	mu    sync.Mutex
	text  []byte
	ready chan struct{} // closed when the server accepts connections
}

func (l *serverLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasReady := bytes.Contains(l.text, []byte(ready))
	l.text = append(l.text, b...)
	if !wasReady && bytes.Contains(l.text, []byte(ready)) {
		close(l.ready)
	}
	return len(b), nil
}

func (l *serverLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text[max(0, len(l.text)-4<<10):])
}
