package world

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/test/cluster-sim/seeded"
)

// A process is a node or a client between its start and its end. A goroutine cannot be killed, so a killed
// process loses its network, its disk and its log, and then ends by itself.
type process struct {
	host       string
	goroutines seeded.Process
	terminate  context.CancelFunc // as SIGTERM does
	cpu        *cpu               // nil unless it is a node that serves a fleet
	killed     atomic.Bool
	pauses     int // number of faults that pause it; only the driver uses it
}

func (p *process) alive() bool { return !p.killed.Load() }

// spawn runs the main function of a process.
func (w *world) spawn(p *process, main func(ctx context.Context, logger *slog.Logger)) {
	ctx, cancel := context.WithCancel(context.Background())
	p.terminate = cancel
	w.running.Go(func() {
		defer cancel()
		p.goroutines.Enter()
		main(ctx, w.loggerOf(p))
	})
}

func (w *world) loggerOf(p *process) *slog.Logger {
	return slog.New(logHandler{record: w.record, process: p})
}

// killProcess kills a client. Its goroutines might wait for the cluster indefinitely, so they are paused until the run is over.
func (w *world) killProcess(p *process) {
	p.killed.Store(true)
	w.network.Kill(p.host)
	p.terminate()
	p.goroutines.Pause()
}

// finish lets the goroutines of a client exit at the end of the run.
func (p *process) finish() {
	if p.killed.Swap(false) {
		p.goroutines.Resume()
	}
	p.terminate()
}

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// dialer returns the function by which a process connects.
func (w *world) dialer(p *process) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if d := w.slow().connect; d > 0 {
			select {
			case <-time.After(d):
			case <-ctx.Done():
				return nil, &net.OpError{Op: "dial", Net: "mem", Err: ctx.Err()}
			}
		}
		return w.connect(ctx, p, address)
	}
}

// connect connects without the delay of the condition slow-connect.
func (w *world) connect(ctx context.Context, p *process, address string) (net.Conn, error) {
	if !p.alive() {
		return nil, net.ErrClosed
	}
	conn, err := w.network.Dial(ctx, p.host+":0", address)
	if err == nil && !p.alive() {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	if err == nil && p.cpu != nil {
		conn = scheduledConn{conn, p.cpu}
	}
	return conn, err
}

func (w *world) listen(address string) net.Listener {
	l, err := w.network.Listen(address)
	w.must(err)
	return l
}

// disconnect closes the ports and connections of a killed process. Without power, its peers are not notified.
func (w *world) disconnect(host string, power bool) {
	if power {
		w.network.Kill(host)
	} else {
		w.network.PowerOff(host)
	}
}

func hostOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	return host
}
