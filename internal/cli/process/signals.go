package process

import (
	"os"
	"os/signal"
	"syscall"
)

// CatchSignals subscribes c to the signals that are passed on to the command, except for SIGWINCH.
func CatchSignals(c chan<- os.Signal) { catch(c, append(commonSignals(), endingSignals()...)) }

func commonSignals() []os.Signal {
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}
}

// catch subscribes c to signals. A signal that was ignored at startup, as under nohup, stays ignored in
// this process and its children.
func catch(c chan<- os.Signal, signals []os.Signal) {
	for _, sig := range signals {
		if !signal.Ignored(sig) {
			signal.Notify(c, sig)
		}
	}
}

// AsksToEnd reports whether one of the signals that coordctl catches is meant to end a process.
func AsksToEnd(sig os.Signal) bool {
	return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 && sig != syscall.SIGWINCH
}

// FlushSignals waits until all subscribers have the signals that were sent to this process before the call.
// It sends itself SIGIO and waits for that, because the kernel delivers lower numbers first.
func FlushSignals() {
	last := make(chan os.Signal, 1)
	signal.Notify(last, syscall.SIGIO)
	if syscall.Kill(os.Getpid(), syscall.SIGIO) == nil {
		<-last
	}
	signal.Stop(last) // waits for handlers in other threads
}

// takeSignals drains c and returns all signals that were sent before the call, including any that were still pending.
func takeSignals(c <-chan os.Signal) (sent []os.Signal) {
	FlushSignals()
	for len(c) > 0 {
		sent = append(sent, <-c)
	}
	return sent
}
