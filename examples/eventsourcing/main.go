// Eventsourcing stores accounts as a log of events.
//
//	go run ./examples/eventsourcing
//
// The log is a map from sequence numbers to events. To append an event, a process tries to store it
// under the next number. If that number is already taken, the process reads the new events and
// reevaluates its decision. This prevents three concurrent tellers from overdrawing an account, and
// requires no lock.
//
// Each process computes the balances by replaying the log, then watches for new events. A restarted
// process replays the same log, so it arrives at the same balances.
//
// A map is limited to 4,096 entries and 512 KiB, and every node keeps it in memory. In production,
// store the events in a database table instead. Make the sequence number the primary key, so that a
// conflicting INSERT fails. Use the cluster only to announce the latest sequence number.
//
// The code to copy is in log.go and balances.go.
package main

import (
	"context"
	"os"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

func main() { os.Exit(demo.Run(play())) }

func play() demo.Program {
	return demo.Program{
		Name:     "eventsourcing",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"teller": tellerRole, "auditor": auditorRole},
		Cleanup:  []client.Ref{{Kind: client.KindMap, Name: "events"}},
	}
}

// tellerRole pays 30 to ann up to three times, as long as her balance allows it.
func tellerRole(ctx context.Context, p demo.Env) error {
	return withBalances(ctx, p, func(ctx context.Context, b *balances) error {
		for range 3 {
			paid, err := b.withdraw(ctx, "ann", 30)
			if err != nil {
				return err
			}
			if !paid {
				p.Say("refuses 30: ann has not that much")
				return nil
			}
			p.Say("pays 30")
		}
		return nil
	})
}

// auditorRole prints the balance of ann after each event.
func auditorRole(ctx context.Context, p demo.Env) error {
	return withBalances(ctx, p, func(ctx context.Context, b *balances) error {
		for at := seq(0); ; at++ {
			if err := b.await(ctx, at); err != nil {
				return err
			}
			var amount int
			at, amount = b.of("ann") // possibly after a later event
			p.Say("after event %d ann has %d", at, amount)
		}
	})
}

// withBalances calls f with balances that are kept current until f returns.
func withBalances(ctx context.Context, p demo.Env, f func(context.Context, *balances) error) (err error) {
	c, err := client.Dial(ctx, "", client.WithName(p.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	b := newBalances(eventLog{client.NewMap[seq, event](c, p.Object("events"))}, p.Say)
	ctx, stop := context.WithCancelCause(ctx)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		stop(b.follow(ctx))
	}()
	defer func() {
		stop(nil)
		<-followed
	}()
	if err := b.await(ctx, 0); err != nil {
		return err
	}
	return f(ctx, b)
}

// scenario makes a deposit, starts three tellers that all see it, and kills an auditor.
func scenario(ctx context.Context, s *demo.Runner) error {
	if err := withDeposit(ctx, s); err != nil {
		return err
	}
	first, err := s.Start(ctx, "auditor", "auditor")
	if err != nil {
		return err
	}
	if _, err := first.Await(ctx, "after event 1 "); err != nil {
		return err
	}
	var tellers []*demo.Process
	for _, name := range []string{"teller-a", "teller-b", "teller-c"} {
		teller, err := s.Start(ctx, "teller", name)
		if err != nil {
			return err
		}
		tellers = append(tellers, teller)
	}
	if _, err := first.Await(ctx, "after"); err != nil {
		return err
	}
	s.Say("the auditor is killed")
	if err := first.Kill(); err != nil {
		return err
	}
	for _, teller := range tellers {
		if err := teller.Wait(); err != nil {
			return err
		}
	}
	s.Say("another one starts from nothing")
	second, err := s.Start(ctx, "auditor", "auditor-2")
	if err != nil {
		return err
	}
	_, err = second.Await(ctx, "after event 4 ann has 10")
	return err
}

func withDeposit(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	log := eventLog{client.NewMap[seq, event](c, s.Object("events"))}
	s.Say("ann brings 100")
	_, err = log.append(ctx, 1, newEvent("ann", 100))
	return err
}
