package latency

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// supervisorName is the name under which Command starts this program again.
const supervisorName = "latency-supervisor"

// Command returns a command that runs a program with the delays of cfg. The program gets SIGTERM when ctx ends. The
// calling program must begin with [Main].
func Command(ctx context.Context, cfg Config, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = append([]string{supervisorName, cfg.RoundTrip.String(), cfg.Sync.String(), cfg.Dir, name}, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET, Pdeathsig: syscall.SIGTERM}
	if uid, gid := os.Getuid(), os.Getgid(); uid != 0 { // the user stays the same, because PostgreSQL refuses root
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
		cmd.SysProcAttr.AmbientCaps = []uintptr{unix.CAP_NET_ADMIN, unix.CAP_SYS_ADMIN}
	}
	return cmd
}

// Check returns why Command does not work on this machine, or nil.
func Check() error {
	if out, err := Command(context.Background(), Config{Dir: os.TempDir()}, "true").CombinedOutput(); err != nil {
		return fmt.Errorf("delay packets and syncs: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// Main returns at once, unless Command has started this process. Then it supervises the program, and exits with the
// program's code.
func Main() {
	if os.Args[0] != supervisorName {
		return
	}
	roundTrip, _ := time.ParseDuration(os.Args[1]) // Command has formatted both
	sync, _ := time.ParseDuration(os.Args[2])
	err := supervise(Config{RoundTrip: roundTrip, Sync: sync, Dir: os.Args[3]}, exec.Command(os.Args[4], os.Args[5:]...))
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// supervise runs the program until it ends. The end of this process stops the goroutines and closes the files.
func supervise(cfg Config, program *exec.Cmd) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("tmpfs", cfg.Dir, "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount memory on %s: %w", cfg.Dir, err)
	}
	packets, err := holdPackets(cfg.RoundTrip / 2)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // the program inherits the filter of this thread
	syncs, err := holdSyncs(cfg.Sync)
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	program.Stdin, program.Stdout, program.Stderr = os.Stdin, os.Stdout, os.Stderr
	program.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := program.Start(); err != nil {
		return err
	}
	ended := make(chan error, 2)
	go func() { ended <- relay(packets, syncs) }()
	go func() { ended <- program.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = program.Process.Signal(s) // fails if it has ended
		case err := <-ended:
			return err
		}
	}
}
