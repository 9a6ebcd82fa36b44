package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/contract"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

const (
	registerAddress = "register:80"

	// finalLimit is how long clients may take to end, or to read the final state, once all faults have ended.
	finalLimit = time.Minute
)

// A clientProcess runs one worker of each workload of the plan.
type clientProcess struct {
	process
	delegation bool
	history    *history.Recorder
	ended      chan struct{}
}

// serveRegister starts the store that the workloads with fencing tokens use. No fault affects it.
func (w *world) serveRegister() (stop func()) {
	l := w.listen(registerAddress)
	s := &http.Server{Handler: load.NewRegister()}
	w.running.Go(func() { _ = s.Serve(l) }) // until Close
	return func() { _ = s.Close() }
}

// endpoints returns an address of each host on which a node may run.
func (w *world) endpoints(port string) (addresses []string) {
	for _, host := range w.hosts {
		addresses = append(addresses, host+port)
	}
	return addresses
}

// clientDialer returns the function by which a Go client connects.
func (w *world) clientDialer(p *process) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := w.dialer(p)(ctx, address)
		if err == nil && w.plan.maxStreams > 0 {
			conn = limitStreams(conn, w.plan.maxStreams)
		}
		return conn, err
	}
}

func (w *world) dialCluster(ctx context.Context, p *process, logger *slog.Logger, opts ...client.Option) (*client.Client, error) {
	own := []client.Option{
		w.asAdmin(), client.WithName(p.host), client.WithLogger(logger), client.WithDialer(w.clientDialer(p)),
		// The real values would change the checksums in etcd's log, whose encoded length varies.
		client.WithMetadata("host", p.host), client.WithMetadata("pid", "1"),
	}
	return client.Dial(ctx, strings.Join(w.endpoints(clientPort), ","), append(own, opts...)...)
}

// startClient starts a client process on a host of its own. With final, it reads the final state and ends.
func (w *world) startClient(delegation, final bool) *clientProcess {
	number := uint64(len(w.allClients) + 1)
	p := &clientProcess{process: process{host: fmt.Sprint("c", number)}, delegation: delegation, ended: make(chan struct{})}
	w.allClients = append(w.allClients, p)
	var err error
	p.history, err = history.NewRecorder(filepath.Join(w.dir, p.host+".jsonl"), p.host)
	w.must(err)
	w.spawn(&p.process, func(ctx context.Context, logger *slog.Logger) {
		defer close(p.ended)
		if err := w.work(ctx, p, logger, number, final); err != nil && final {
			w.failf("final state", "%v", err)
		}
	})
	return p
}

func (w *world) work(ctx context.Context, p *clientProcess, logger *slog.Logger, number uint64, final bool) error {
	dial := func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
		if p.delegation {
			opts = append(opts, client.WithDelegation())
		}
		return w.dialCluster(ctx, &p.process, logger, opts...)
	}
	conn, err := dial(ctx)
	for err != nil && !final && ctx.Err() == nil { // as a service manager starts a program again
		time.Sleep(restartDelay)
		conn, err = dial(ctx)
	}
	if err != nil {
		return err
	}
	connect, errs := w.adminDialer(&p.process), make([]error, len(w.plan.workloads))
	var workers sync.WaitGroup
	for i, l := range w.plan.workloads {
		if final && l.Final == nil {
			continue
		}
		worker := &load.Worker{
			Rand: rand.New(rand.NewPCG(w.seed+number, uint64(len(l.About)))), History: p.history, Pace: w.plan.pace,
			Dial: dial, Register: registerAddress, Endpoints: w.endpoints(clientPort), Crowd: w.plan.crowd,
			DialHTTP: func(ctx context.Context, _, address string) (net.Conn, error) { return connect(ctx, address) },
			DialRedis: func(ctx context.Context) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, time.Second+w.slow().connect)
				defer cancel()
				return connect(ctx, w.hosts[rand.IntN(len(w.hosts))]+redisPort)
			},
		}
		workers.Go(func() { errs[i] = l.Work(ctx, conn, worker, final) })
	}
	workers.Wait()
	return errors.Join(append(errs, conn.Close())...)
}

// stopClients ends the workloads, and then reads what they must have left.
func (w *world) stopClients() {
	for _, p := range w.clients {
		p.terminate()
	}
	for _, p := range w.clients {
		w.awaitClient(p)
	}
	w.awaitClient(w.startClient(false, true))
}

func (p *clientProcess) runs() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (w *world) awaitClient(p *clientProcess) {
	ended := func() bool { return !p.runs() }
	if !w.await(finalLimit, ended) {
		p.terminate() // a final read then says what it has waited for
		w.await(time.Second, ended)
		w.failf("clients end", "%s has not ended within %v after the last fault.", p.host, finalLimit)
	}
	w.must(p.history.Close())
}

// excuseRejections makes the scenarios of package contract inconclusive if a call was rejected for capacity while they ran.
// The oracle has checked that rejection. The other workloads record it as a call without an effect.
func (w *world) excuseRejections(ops []*history.Op) {
	for _, r := range w.oracle.Rejections() {
		if strings.HasPrefix(r.Object, crowdPrefix) {
			continue
		}
		if r.Object != "" {
			w.reach(workloadRejected)
		}
		for _, o := range ops {
			if at := int64(r.At.Sub(w.began)); o.Verb == contract.Verb && o.Outcome == history.Failed && o.Call <= at && at <= o.Return {
				o.Outcome = history.Unknown
			}
		}
	}
}

// checkHistories runs the checkers of the workloads, and returns the number of operations. It must run outside
// the bubble, because the checkers limit their search by the real clock.
func (w *world) checkHistories() int {
	var paths []string
	for _, p := range w.allClients {
		paths = append(paths, filepath.Join(w.dir, p.host+".jsonl"))
	}
	ops, err := history.Read(paths...)
	w.must(err)
	w.excuseRejections(ops)
	byWorkload := map[string][]*history.Op{}
	for _, o := range ops {
		name, _, _ := strings.Cut(o.Object, "/")
		byWorkload[name] = append(byWorkload[name], o)
		if o.Verb == "unlock" && o.Found {
			w.reach(holdLost)
		}
		if strings.Contains(o.Error, client.ErrUnknown.Error()) {
			w.reach(outcomeUnknown)
		}
	}
	for _, l := range w.plan.workloads {
		for _, v := range l.Check(byWorkload[l.Name]) {
			w.countScenarios(&v)
			w.count(lateWriteRefused, v.Counts[load.CountLateWrites])
			w.count(updateLost, v.Counts[load.CountLostUpdates])
			w.count(lockedLocally, v.Counts[load.CountLocalPasses])
			w.count(requestRepeated, v.Counts[load.CountRepeatedLocks])
			w.count(lateRedisRelease, v.Counts[load.CountLateReleases])
			w.count(shardsJoined, v.Counts[load.CountJoins])
			w.count(shardsLeft, v.Counts[load.CountLeaves])
			w.count(shardsRecovered, v.Counts[load.CountEvenAfterLoss])
			w.count(flightErrorShared, v.Counts[load.CountSharedErrors])
			w.count(flightResultLate, v.Counts[load.CountLateResults])
			w.count(flightTakenOver, v.Counts[load.CountTakeOvers])
			lackedSpace := w.plan.crowded || w.sawSmallDisk.Load()
			if len(v.Violations) > 0 && !v.OfEffort() && (v.Checker != load.ReasonsChecker || !lackedSpace) {
				w.noteOperations(v.Violations[0], byWorkload[l.Name])
				w.failf(v.Checker, "%s: %s", v.Object, v.Violations[0])
			}
		}
	}
	return len(ops)
}
