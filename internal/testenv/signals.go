package testenv

import (
	"os"
	"os/signal"
	"syscall"
)

// ResetSignals prevents child processes from inheriting the signals that are ignored under nohup or in a script's
// background job. It catches them instead, which gives them their default action in a child.
func ResetSignals() {
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
}
