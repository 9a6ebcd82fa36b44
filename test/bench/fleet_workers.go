package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/redis/go-redis/v9/logging"

	"coordd.dev/test/bench/fleet"
)

// fleetCommand is the first argument of a process that acts as a worker. The second one is its library.
const fleetCommand = "fleet"

// The values of -fleet-clients.
const (
	goFleet         = "go"
	etcdFleet       = "etcd"
	redisFleet      = "redis"
	pythonFleet     = "python"
	typeScriptFleet = "typescript"
)

type fleetLibrary struct {
	perWorker int                             // clients per process
	newClient func(fleet.Config) fleet.Client // nil unless the library is written in Go
}

func fleetLibraries() map[string]fleetLibrary {
	return map[string]fleetLibrary{
		goFleet:         {1000, fleet.NewCoordd},
		etcdFleet:       {1000, newEtcdMember},
		redisFleet:      {1000, newRedisMember},
		pythonFleet:     {100, nil},
		typeScriptFleet: {100, nil},
	}
}

func runFleetWorker(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if len(args) != 1 || fleetLibraries()[args[0]].newClient == nil {
		return errors.New("to measure a fleet, use -fleet SIZE")
	}
	logging.Disable() // go-redis would print every failed dial
	return fleet.Serve(ctx, fleetLibraries()[args[0]].newClient, in, out)
}

// workerCommand returns the command of a worker, or a notInstalledError. With -release, it uses that release's client.
func (r *fleetRun) workerCommand(ctx context.Context) (*exec.Cmd, error) {
	of := build{source: r.root}
	if r.release != "" {
		of = r.builds[len(r.builds)-1]
	}
	switch {
	case r.library == pythonFleet:
		return r.pythonScript(ctx, of, "fleet.py")
	case r.library == typeScriptFleet:
		return r.nodeScript(ctx, filepath.Join(of.source, typeScriptDir, "dist"), "fleet.mjs")
	case r.library == goFleet && of.driver != "":
		return exec.CommandContext(ctx, of.driver, fleetCommand), nil
	}
	self, err := os.Executable()
	return exec.CommandContext(ctx, self, fleetCommand, r.library), err
}

// addClients starts n clients in new workers, about parallel at a time, and waits until the whole fleet holds its locks.
func (r *fleetRun) addClients(ctx context.Context, n, parallel int) error {
	first, perWorker := len(r.workers), cmp.Or(r.fleet.perWorker, fleetLibraries()[r.library].perWorker)
	for left := n; left > 0; left -= perWorker {
		cmd, err := r.workerCommand(ctx)
		if err != nil {
			return err
		}
		cmd.Env = append(cmd.Environ(), r.cluster.clientEnv...)
		if r.fleet.nice != 0 {
			nice := exec.CommandContext(ctx, "nice", append([]string{"-n", fmt.Sprint(r.fleet.nice)}, cmd.Args...)...)
			cmd.Path, cmd.Args, cmd.Err = nice.Path, nice.Args, nice.Err
		}
		process, err := startProcess(cmd)
		if err != nil {
			return err
		}
		r.workers = append(r.workers, &fleetWorker{child: process, clients: min(left, perWorker)})
	}
	if err := r.workers.ask(fleet.Report); err != nil { // so that they all begin together
		return err
	}
	return r.awaitHolders(ctx, r.workers.clients(), func() error {
		return inParallel(len(r.workers)-first, func(i int) error {
			w := r.workers[first+i]
			return w.ask(fleet.Request{
				Do: fleet.Hold, Name: fmt.Sprint("fleet/", first+i), Count: w.clients, Parallel: max(parallel*w.clients/n, 1), TTL: r.fleet.ttl,
			})
		})
	})
}

// A fleetWorker is a process that speaks the protocol of package fleet.
type fleetWorker struct {
	*child
	clients int
	status  fleet.Status // its last response
}

func (w *fleetWorker) ask(request fleet.Request) error {
	line, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	if err := w.write(string(line)); err != nil {
		return err
	}
	w.status = fleet.Status{}
	return w.read(&w.status)
}

type fleetWorkers []*fleetWorker

func (ws fleetWorkers) ask(action fleet.Action) error {
	return inParallel(len(ws), func(i int) error { return ws[i].ask(fleet.Request{Do: action}) })
}

// total merges the last statuses, except for their grants.
func (ws fleetWorkers) total() (s fleet.Status) {
	for _, w := range ws {
		s.Add(w.status.Counters)
		s.Holding += w.status.Holding
	}
	return s
}

func (ws fleetWorkers) clients() (n int) {
	for _, w := range ws {
		n += w.clients
	}
	return n
}

func (ws fleetWorkers) kill() {
	for _, w := range ws {
		w.kill()
	}
}
