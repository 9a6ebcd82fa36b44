//go:build !linux

package latency

import (
	"context"
	"errors"
	"os/exec"
)

// Main does nothing on this operating system.
func Main() {}

// Check returns why Command does not work on this machine.
func Check() error { return errors.New("only Linux can delay packets and syncs") }

// Command returns a command that fails.
func Command(context.Context, Config, string, ...string) *exec.Cmd { return &exec.Cmd{Err: Check()} }
