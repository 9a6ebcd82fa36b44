package demo

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// A Cluster is a coordd with one node, started with "coordd dev".
type Cluster struct {
	Endpoints string // in the format of COORD_ENDPOINTS

	dir string
	cmd *exec.Cmd
}

// StartCluster builds coordd and starts it on the first free ports from 7600 on. ctx limits the
// start only: call Stop to end the cluster. COORDD_ENGINE selects the engine, as for coordd itself.
func StartCluster(ctx context.Context) (c *Cluster, err error) {
	dir, err := os.MkdirTemp("", "stage-")
	if err != nil {
		return nil, fmt.Errorf("start coordd: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	binary, err := buildCoordd(ctx, dir)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, "dev", "--nodes", "1", "--engine", cmp.Or(os.Getenv("COORDD_ENGINE"), "raft"))
	cmd.Stderr = os.Stderr
	cmd.WaitDelay = time.Minute
	cmd.SysProcAttr = ownGroup()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start coordd: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start coordd: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })
	defer stop()
	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		if _, endpoints, ok := strings.Cut(lines.Text(), "export COORD_ENDPOINTS="); ok {
			// Nobody reads the rest of the output. It fits into the pipe.
			return &Cluster{endpoints, dir, cmd}, nil
		}
	}
	return nil, fmt.Errorf("start coordd: the process ended: %w", errors.Join(lines.Err(), cmd.Wait(), context.Cause(ctx)))
}

// buildCoordd builds coordd in dir, unless COORDD_BINARY names the program.
func buildCoordd(ctx context.Context, dir string) (binary string, err error) {
	if built := os.Getenv("COORDD_BINARY"); built != "" {
		return built, nil
	}
	binary = filepath.Join(dir, "coordd")
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s", "-o", binary, "coordd.dev/cmd/coordd")
	if b, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build coordd: %w\n%s", err, b)
	}
	return binary, nil
}

// Stop ends the cluster and removes its data.
func (c *Cluster) Stop() error {
	err := c.cmd.Process.Signal(syscall.SIGTERM)
	return errors.Join(err, c.cmd.Wait(), os.RemoveAll(c.dir))
}
