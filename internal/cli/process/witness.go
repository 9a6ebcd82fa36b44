package process

import (
	"os"
	"os/exec"
	"syscall"
)

// A witness is a helper process that detects signals sent to coordctl's whole process group. If there is a
// terminal, the command is in that group too, so it receives such signals directly. coordctl must not forward them,
// because many programs treat a second signal as a request to exit immediately. Go does not report how a signal was
// sent, but a signal that the witness also received must have been sent to the group.
type witness struct {
	helper *helper // nil if there is no terminal, or the witness could not be started
}

// start starts the witness process. If that fails, the only consequence is that the command may receive a signal twice.
func (w *witness) start() { w.helper, _ = startHelper(witnessName, new(exec.Cmd)) }

func (w *witness) stop() {
	if w.helper != nil {
		w.helper.stop()
		w.helper = nil
	}
}

// reset makes the witness forget all signals, and waits until the witness is ready to catch new ones.
func (w *witness) reset() {
	if _, ok := w.ask(0); !ok {
		w.stop()
		w.start()
		w.ask(0)
	}
}

// ask reports whether the witness has received sig since the last query for it. ok is false if the witness
// does not respond.
func (w *witness) ask(sig syscall.Signal) (seen, ok bool) {
	if w.helper == nil {
		return false, false
	}
	// Resume the witness, in case the whole process group was suspended and only coordctl was resumed.
	_ = w.helper.cmd.Process.Signal(syscall.SIGCONT)
	b := []byte{byte(sig)}
	_, err := w.helper.conn.Write(b)
	if err == nil {
		_, err = w.helper.conn.Read(b)
	}
	return err == nil && b[0] == 1, err == nil
}

// testify is the witness's main loop, which runs until coordctl exits. For each signal number that coordctl sends, it
// responds with 1 if it has received that signal, and 0 otherwise. The number 0 makes it forget all signals.
func testify(conn *os.File, signals <-chan os.Signal) {
	questions := make(chan syscall.Signal)
	go func() { // runs until the connection closes or the process exits
		defer close(questions)
		for b := make([]byte, 1); ; questions <- syscall.Signal(b[0]) {
			if _, err := conn.Read(b); err != nil {
				return
			}
		}
	}()
	seen := make(map[os.Signal]byte)
	for {
		select {
		case sig := <-signals:
			seen[sig] = 1
		case asked, ok := <-questions:
			if !ok {
				return
			}
			for _, sig := range takeSignals(signals) {
				seen[sig] = 1
			}
			_, _ = conn.Write([]byte{seen[asked]}) // if coordctl is gone, the next read fails
			if delete(seen, asked); asked == 0 {
				clear(seen)
			}
		}
	}
}
