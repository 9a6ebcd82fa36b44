package world

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// restartsPrefix, followed by a number of real clients, names the procedure of restartRepeatedly.
const restartsPrefix = fleetName + "-restarts-"

// restartsProcedure returns the procedure with a name such as fleet-restarts-3000, or nil.
func restartsProcedure(name string) *procedure {
	number, ok := strings.CutPrefix(name, restartsPrefix)
	clients, err := strconv.Atoi(number)
	if !ok || err != nil || clients < fleetScale {
		return nil
	}
	return &procedure{name, []string{"secure"}, func(w *world) { w.restartRepeatedly(clients / fleetScale) }}
}

// restartRepeatedly checks that a fleet keeps its locks through three rolling restarts in a row. Half of the runs
// keep the order of the nodes, as Kubernetes does. The node that is restarted is then usually the leader.
func (w *world) restartRepeatedly(size int) {
	defer w.stopHolders(0)
	w.startFleet(size)
	w.pass(fleetTTL, 0)
	order := w.shuffled(w.servers)
	for range 3 {
		w.restartInTurn(order, w.awaitReady)
		if w.seed%2 == 0 {
			order = w.shuffled(order)
		}
	}
	w.pass(3*fleetTTL, 0)
}

// restartWhenReady follows docs/operations.md.
func (w *world) restartWhenReady(*step, *server) effect {
	w.restartInTurn(w.shuffled(w.servers), w.awaitReady)
	return effect{text: "all nodes have been restarted"}
}

// restartHastily ignores /readyz, and waits only until each node has caught up.
func (w *world) restartHastily(*step, *server) effect {
	w.restartInTurn(w.shuffled(w.servers), func(s *server) {
		index := w.appliedByAny()
		if !w.await(settleLimit, func() bool { return s.applied() > index }) {
			w.failf("catching up", "%s has not applied entry %d within %v of its restart.", s.host, index+1, settleLimit)
		}
	})
	return effect{text: "all nodes have been restarted hastily"}
}

func (w *world) restartInTurn(servers []*server, await func(*server)) {
	for _, s := range servers {
		w.notef(s.host, "gets SIGTERM in a rolling restart")
		w.restartNode(s)
		await(s)
	}
}

// awaitReady polls a node's /readyz until it succeeds.
func (w *world) awaitReady(s *server) {
	dial := w.adminDialer(&w.operator.process)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}
	defer transport.CloseIdleConnections()
	web := &http.Client{Transport: transport, Timeout: fleetTTL}
	w.eventually("restarted nodes become ready", func() error {
		resp, err := web.Get("http://" + s.host + adminPort + "/readyz") //nolint:noctx // the client has a timeout
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		if reason, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", s.host, reason)
		}
		return nil
	})
	w.notef(s.host, "is ready")
}
