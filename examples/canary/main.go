// Canary gradually shifts traffic to a new version, and rolls back if that version causes errors.
//
//	go run ./examples/canary
//
// A shared map specifies the new version's share of the traffic. Each replica watches the map and
// reports how many requests fail. The operator processes elect a leader. Based on the reports, the
// leader either increases the share or resets it to zero.
//
// All rollout state is stored in the cluster. If the leader is killed, its successor resumes the
// rollout. A disconnected replica cannot learn about a rollback, so it falls back to the old version.
//
// The code to copy is in operator.go and replica.go.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// lease is short, so that the example does not wait long after a process was killed.
const lease = 4 * time.Second

func main() { os.Exit(demo.Run(play())) }

func play() demo.Program {
	return demo.Program{
		Name:     "canary",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"replica": replicaRole, "operator": operatorRole},
		Cleanup: []client.Ref{
			{Kind: client.KindMap, Name: "rollouts"},
			{Kind: client.KindMap, Name: "counts"},
		},
	}
}

func operatorRole(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(lease))
	if err != nil {
		return err
	}
	defer c.Close()
	return newOperator(c, p).run(ctx)
}

// replicaRole serves a thousand users in turn. Version v3 fails once it gets more than a few
// percent.
func replicaRole(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(lease))
	if err != nil {
		return err
	}
	defer c.Close()
	calls := 0
	r := newReplica(c, p, func(to rollout) error {
		if calls++; to.Version == "v3" && to.percent() > 5 && calls%5 == 0 {
			return fmt.Errorf("%s is overloaded", to.Version)
		}
		return nil
	})
	stop := r.start(ctx)
	defer stop()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for user := 0; ; user++ {
		select {
		case <-tick.C:
			r.serve("user " + strconv.Itoa(user%1000))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// scenario rolls out a good version, whose operator is killed, and then a bad one. It starts the
// replicas after it has killed the operator, which could otherwise finish the rollout before.
func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	first, err := s.Start(ctx, "operator", "operator-a")
	if err != nil {
		return err
	}
	if _, err := first.Await(ctx, "leads"); err != nil {
		return err
	}
	second, err := s.Start(ctx, "operator", "operator-b")
	if err != nil {
		return err
	}
	rollouts := newOperator(c, s.Env).rollouts
	s.Say("v2 is there")
	if err := rollouts.StoreContext(ctx, service, rollout{Version: "v2"}); err != nil {
		return err
	}
	if _, err := first.Await(ctx, "v2: 5%"); err != nil {
		return err
	}
	s.Say("operator-a is killed; operator-b leads when its lease is over")
	if err := first.Kill(); err != nil {
		return err
	}
	s.Say("the replicas open, and have users")
	for _, name := range []string{"replica-a", "replica-b", "replica-c"} {
		if _, err := s.Start(ctx, "replica", name); err != nil {
			return err
		}
	}
	if _, err := second.Await(ctx, "v2: complete"); err != nil {
		return err
	}
	s.Say("v3 is there")
	if err := rollouts.StoreContext(ctx, service, rollout{Version: "v3"}); err != nil {
		return err
	}
	_, err = second.Await(ctx, "v3: taken back")
	return err
}
