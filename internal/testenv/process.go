package testenv

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A Process is a child process that a test talks to line by line. Reads have no timeout; to set one, create
// the command with [exec.CommandContext].
type Process struct {
	Cmd *exec.Cmd
	In  io.WriteCloser // its standard input
	Out *bufio.Scanner // its standard output

	t testing.TB
}

// Start starts cmd, and kills it at the end of the test if it is still running. Unless cmd.Stderr is set, the
// process shares the test's standard error.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := TryStart(t, cmd)
	Must(t, err)
	return p
}

// TryStart is like [Start], but returns an error instead of failing the test, so any goroutine may call it.
func TryStart(t testing.TB, cmd *exec.Cmd) (*Process, error) {
	if cmd.Stderr == nil {
		cmd.Stderr = os.Stderr
	}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, fmt.Errorf("connect to %s: %w", cmd.Path, err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	p := &Process{Cmd: cmd, In: in, Out: bufio.NewScanner(out), t: t}
	t.Cleanup(func() {
		if cmd.Process.Kill() == nil { // Kill fails if the test has already waited for the process
			_ = p.Close() // the error only reports the signal
		}
	})
	return p, nil
}

// Send writes a line to the process.
func (p *Process) Send(line string) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.In, line)
	Must(p.t, err)
}

// ReadLine returns the next line of output, without the newline.
func (p *Process) ReadLine() (string, error) {
	if !p.Out.Scan() {
		return "", errors.Join(fmt.Errorf("%s has no more output", p.Cmd.Path), p.Out.Err())
	}
	return p.Out.Text(), nil
}

// Expect reads the next line, which must begin with prefix, and returns the rest of it.
func (p *Process) Expect(prefix string) string {
	p.t.Helper()
	line, err := p.ReadLine()
	if err != nil {
		p.t.Fatalf("%v, want %q", err, prefix)
	}
	rest, ok := strings.CutPrefix(line, prefix)
	if !ok {
		p.t.Fatalf("%s printed %q, want %q", p.Cmd.Path, line, prefix)
	}
	return rest
}

// Await reads lines until one begins with prefix, and returns the lines before that one.
func (p *Process) Await(prefix string) (skipped []string) {
	p.t.Helper()
	for {
		line, err := p.ReadLine()
		if err != nil {
			p.t.Fatalf("%v after %q, want %q", err, skipped, prefix)
		}
		if strings.HasPrefix(line, prefix) {
			return skipped
		}
		skipped = append(skipped, line)
	}
}

// Close closes the process's input and waits for it to exit. It returns an error unless the exit code is 0.
func (p *Process) Close() error { return errors.Join(p.In.Close(), p.Cmd.Wait()) }
