package client

import (
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/rpc/pool"
)

// A stallDetector detects when the server stops responding on a stream. It compares the sequence
// number of the last operation sent with the last one that the server acknowledged. As long as the
// server is behind, the detector expects another response.
//
// The detector reports only one stall until the session sends another frame, because a long silence is normal
// while a call is waiting for a lock.
type stallDetector struct {
	clock   *clock
	suspect func() // called when the server stalls

	mu           sync.Mutex
	timer        *time.Timer // calls check
	timerRuns    bool
	waitingSince time.Duration // 0 if no response is outstanding
	lastSent     uint64        // sequence number of the last operation sent
	lastAnswered uint64        // sequence number of the last operation acknowledged
	reads        int           // unlogged reads without a response
	reported     bool          // a stall has been reported since the last frame
}

// newStallDetector returns a stallDetector that works until stop is called.
func newStallDetector(c *clock, suspect func()) *stallDetector {
	d := &stallDetector{clock: c, suspect: suspect}
	d.timer = time.AfterFunc(pool.StallTimeout, d.check)
	d.timer.Stop()
	return d
}

func (d *stallDetector) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timer.Stop()
	d.waitingSince = 0 // disarm a check that is already running
}

// frameSent arms the detector. It must be called before f is sent.
func (d *stallDetector) frameSent(f clientsession.Frame) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waitingSince == 0 {
		d.waitingSince = now
	}
	for i := range f.Ops {
		if seq := f.Ops[i].Seq; core.Seq(seq) >= core.FirstUnloggedSeq {
			d.reads++
		} else {
			d.lastSent = max(d.lastSent, seq)
		}
	}
	d.reported = false
	if !d.timerRuns {
		d.timerRuns = true
		d.timer.Reset(pool.StallTimeout)
	}
}

func (d *stallDetector) answersReceived(answers []clientsession.Answer) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range answers {
		if seq := answers[i].Seq; core.Seq(seq) >= core.FirstUnloggedSeq {
			d.reads--
		} else {
			d.lastAnswered = max(d.lastAnswered, seq)
		}
	}
	d.waitingSince = 0
	if (d.lastSent > d.lastAnswered || d.reads > 0) && !d.reported {
		d.waitingSince = now
	}
}

// check triggers a health check if a response is overdue. If a response is outstanding but not yet
// overdue, it schedules itself to run again.
func (d *stallDetector) check() {
	now := d.now()
	d.mu.Lock()
	waited := now - d.waitingSince
	d.timerRuns = d.waitingSince != 0 && waited < pool.StallTimeout
	stalled := d.waitingSince != 0 && !d.timerRuns
	if d.timerRuns {
		d.timer.Reset(pool.StallTimeout - waited)
	}
	d.reported = d.reported || stalled
	d.mu.Unlock()
	if stalled {
		d.suspect()
	}
}

// now reads the clock. It never returns 0, because waitingSince uses that value to mean "not waiting".
func (d *stallDetector) now() time.Duration { return max(1, d.clock.now()) }
