// Sagaorchestrated processes an order with three services and a fault-tolerant orchestrator.
//
//	go run ./examples/sagaorchestrated
//
// One service accepts an order, a second charges for it, and a third takes the goods from inventory.
// No transaction spans the services. If a service rejects the order, the orchestrator asks the earlier
// services to undo their steps, starting with the most recent.
//
// Each order's state is stored in a shared map. Two orchestrators elect a leader. If the leader is
// killed, the standby reads the map and continues where the leader left off. Each step still takes
// effect exactly once.
//
// If OTEL_EXPORTER_OTLP_ENDPOINT is set, each order produces a single trace that covers all processes
// and cluster nodes.
//
// The code to copy is in orchestrator.go, service.go and trace.go.
package main

import (
	"context"
	"errors"
	"os"
	"syscall"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

func main() { os.Exit(demo.Run(play())) }

func play() demo.Program {
	p := demo.Program{
		Name:     "sagaorchestrated",
		Scenario: scenario,
		Roles: map[string]demo.Role{
			"customer":     traced(customerRole),
			"orchestrator": traced(orchestratorRole),
		},
		Cleanup: []client.Ref{{Kind: client.KindMap, Name: "sagas"}},
	}
	for name := range services() {
		p.Roles[name] = traced(serviceRole)
		p.Cleanup = append(p.Cleanup, client.Ref{Kind: client.KindMap, Name: name + "/done"})
	}
	return p
}

// scenario places three orders. The first one succeeds, the second is refused by stock, and during the
// third the orchestrator is killed. The payment service is stopped until then, so that the order
// cannot end before.
func scenario(ctx context.Context, s *demo.Runner) error {
	started := make(map[string]*demo.Process)
	for name := range services() {
		p, err := s.Start(ctx, name, name)
		if err != nil {
			return err
		}
		started[name] = p
	}
	leader, err := s.Start(ctx, "orchestrator", "orchestrator-a")
	if err != nil {
		return err
	}
	if _, err := leader.Await(ctx, "leads"); err != nil {
		return err
	}
	if _, err := s.Start(ctx, "orchestrator", "orchestrator-b"); err != nil {
		return err
	}
	for _, o := range [][2]string{{"ann", "2 lamps"}, {"bob", "9 lamps"}} {
		customer, err := s.Start(ctx, "customer", o[0], o[1])
		if err != nil {
			return err
		}
		if err := customer.Wait(); err != nil {
			return err
		}
	}
	s.Say("payment is stopped")
	if err := errors.Join(started["payment"].Signal(syscall.SIGTERM), started["payment"].Wait()); err != nil {
		return err
	}
	eve, err := s.Start(ctx, "customer", "eve", "3 lamps")
	if err != nil {
		return err
	}
	if _, err := leader.Await(ctx, "order of eve: asks payment to charge"); err != nil {
		return err
	}
	s.Say("orchestrator-a is killed; orchestrator-b leads when its lease is over")
	if err := leader.Kill(); err != nil {
		return err
	}
	s.Say("payment is started again, and finds what it was asked for")
	if _, err := s.Start(ctx, "payment", "payment"); err != nil {
		return err
	}
	return eve.Wait()
}
