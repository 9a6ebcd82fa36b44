package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
)

// A child is another process of this program, or a driver. It reads lines from its standard input, and writes lines of
// JSON.
type child struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
	lines *json.Decoder
}

func startChild(args ...string) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("start another process: %w", err)
	}
	return startProcess(exec.Command(self, args...))
}

func startProcess(cmd *exec.Cmd) (*child, error) {
	cmd.Stderr = os.Stderr
	stdin, err1 := cmd.StdinPipe()
	stdout, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("start another process: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start another process: %w", err)
	}
	return &child{cmd: cmd, stdin: stdin, lines: json.NewDecoder(stdout)}, nil
}

func (c *child) write(line string) error {
	if _, err := fmt.Fprintln(c.stdin, line); err != nil {
		return fmt.Errorf("write to process %q: %w", c.cmd.Args[1], err)
	}
	return nil
}

// read waits for the next line and decodes it.
func (c *child) read(to any) error {
	if err := c.lines.Decode(to); err != nil {
		return fmt.Errorf("read from process %q: %w", c.cmd.Args[1], err)
	}
	return nil
}

// kill ends the process with SIGKILL and waits for its end. It may be called twice.
func (c *child) kill() {
	_ = c.cmd.Process.Kill() // fails if the process has ended
	_ = c.cmd.Wait()         // returns only that the process was killed
}
