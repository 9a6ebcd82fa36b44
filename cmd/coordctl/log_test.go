package main

import (
	"bufio"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

// A replica of cron goes on, and ends in order, if the reader of its messages has stalled or is gone.
func TestLogReaderStallsOrExits(t *testing.T) {
	cluster := newCluster(t)
	for _, reader := range []string{"stalled", "gone"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		defer w.Close()
		if reader == "gone" {
			_ = r.Close()
		} else if err := w.SetWriteDeadline(time.Now().Add(time.Second)); err == nil {
			_, _ = w.Write(make([]byte, 4<<20)) // until the pipe is full
		}
		cmd := coordctl(cluster.Target(), "cron", "1s", reader, "--", "sh", "-c", "echo ran; exit 1")
		cmd.Stderr = w
		out, err := cmd.StdoutPipe()
		if err := errors.Join(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		ticks := bufio.NewScanner(out)
		ranTwice := ticks.Scan() && ticks.Scan() //nolint:staticcheck // each call reads a line
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil || !ranTwice {
			t.Errorf("the reader is %s: the replica ended with %v; it ran two ticks: %v", reader, err, ranTwice)
		}
	}
}
