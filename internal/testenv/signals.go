package testenv

import (
	"os"
	"os/signal"
	"syscall"
)

// ResetSignals keeps child processes from inheriting ignored signals, as they would under nohup or in a
// script's background job. It installs a handler for those signals, because a handled signal reverts to its
// default action in a child.
func ResetSignals() {
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
}
