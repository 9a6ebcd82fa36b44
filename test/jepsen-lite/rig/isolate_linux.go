package rig

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// stageVariable is the environment variable that tells the three processes of Isolate apart: it is
// unset in the first one, which the user started. Its child, the init process of the namespaces,
// has stageInit, and all other processes in the namespaces have stageMain.
const (
	stageVariable = "COORDD_RIG"
	stageInit     = "first"
	stageMain     = "inside"
)

// Isolate runs this program again in PID, mount and network namespaces of its own, with the same
// arguments, and waits until it ends. It then returns done and the exit code, with which the caller
// must exit. In the program that runs in the namespaces, Isolate returns at once, and done is
// false. When this process ends, even by SIGKILL, the kernel ends the namespaces with all their
// processes, mounts and networks.
//
// Without root, Isolate also creates a user namespace, in which the user is root. An error gives
// the reason why namespaces are not available; the caller may then continue without them.
func Isolate() (code int, done bool, err error) {
	switch os.Getenv(stageVariable) {
	case stageMain:
		return 0, false, nil
	case stageInit:
		code, err := runInit()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
		return code, true, nil
	}
	// Pdeathsig kills the child when the thread that started it ends, so the thread must not end
	// before the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := reexec(stageInit)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		Pdeathsig:  syscall.SIGKILL,
		Setpgid:    true, // so that the child gets a signal of the terminal once, through start
	}
	if uid, gid := os.Getuid(), os.Getgid(); uid != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: gid, Size: 1}}
	}
	stop, err := start(cmd)
	if err != nil {
		return 0, false, fmt.Errorf("create namespaces: %w", err)
	}
	defer stop()
	if err := cmd.Wait(); err != nil && cmd.ProcessState == nil {
		return 0, true, fmt.Errorf("wait for the process in the namespaces: %w", err)
	}
	return exitCode(cmd.ProcessState.Sys().(syscall.WaitStatus)), true, nil
}

// Isolated reports whether this process runs in namespaces that Isolate created.
func Isolated() bool { return os.Getenv(stageVariable) == stageMain }

// reexec returns a command that runs this program again, with the same arguments, at the next
// stage.
func reexec(next string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = os.Args[0]
	for _, env := range os.Environ() {
		if !strings.HasPrefix(env, stageVariable+"=") {
			cmd.Env = append(cmd.Env, env)
		}
	}
	cmd.Env = append(cmd.Env, stageVariable+"="+next)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd
}

// runInit is the init process of the namespaces. It prepares them, runs the program in them, and
// reaps the processes whose parents have ended.
func runInit() (int, error) {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return 0, fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return 0, fmt.Errorf("mount /proc: %w", err)
	}
	if err := bringUp("lo"); err != nil {
		return 0, err
	}
	cmd := reexec(stageMain)
	stop, err := start(cmd)
	if err != nil {
		return 0, fmt.Errorf("start the program in the namespaces: %w", err)
	}
	defer stop()
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return 0, fmt.Errorf("wait for the processes in the namespaces: %w", err)
		case pid == cmd.Process.Pid:
			return exitCode(status), nil
		}
	}
}

// start starts cmd, and forwards termination signals to it until stop is called. It catches them first,
// because cmd can report that it is ready before Start returns.
func start(cmd *exec.Cmd) (stop func(), err error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	if err := cmd.Start(); err != nil {
		signal.Stop(signals)
		return nil, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for s := range signals {
			_ = cmd.Process.Signal(s) // fails if cmd has ended, and then this process ends as well
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
		<-done
	}, nil
}

// exitCode returns the exit code that a shell would report.
func exitCode(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}
