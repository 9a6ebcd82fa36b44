package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// A workload is the programs that run at a site. The drill checks them in rounds, each of which gives every
// long-running call something new to do.
type workload struct {
	*site
	programs []*program
	rounds   int
	driver   *client.Client // makes the changes of the current round
	owner    sync.WaitGroup // the driver's shard worker
}

// round returns the name of the current round. Names differ in every character, because top redraws only what changes.
func (w *workload) round() string { return strings.Repeat(fmt.Sprintf("%c", 'A'+w.rounds), 8) }

// startRound sends a job to every worker, changes every observed object, and lets the standbys take over.
func (w *workload) startRound() {
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Patience)
	defer cancel()
	w.closeDriver()
	w.rounds++
	round := w.round()
	c := w.dial(round)
	w.driver = c
	_, err := c.Election("app/primary").Campaign(ctx, round)
	testenv.Must(w.t, err)
	testenv.Must(w.t, client.NewMap[string, string](c, "app/config").StoreContext(ctx, "round", round))
	w.owner.Go(func() { // until closeDriver; finishRound detects a failure
		_ = c.Shards("app/routes", 1).Run(w.t.Context(), round, func(ctx context.Context, _ int, _ client.Token) error {
			<-ctx.Done()
			return nil
		})
	})
	for _, p := range w.programs {
		queues := p.queues
		if slices.Contains(p.holds, "job") && p.tokens["job"] == 0 {
			queues = append(slices.Clip(queues), "job") // this job never finishes
		}
		for _, name := range queues {
			testenv.Must(w.t, client.NewChan[string](c, p.prefix()+"/"+name, 100).SendContext(ctx, name+"-"+round))
		}
	}
}

// finishRound checks that every call has done the work of the round, and whether the programs have kept their holds.
func (w *workload) finishRound(kept bool) {
	standbys := 0
	for _, p := range w.programs {
		for _, name := range p.queues {
			p.await(name + "-" + w.round())
		}
		for _, pattern := range p.prints {
			p.await(strings.ReplaceAll(pattern, "ROUND", w.round()))
		}
		p.checkHolds(kept && len(p.tokens) > 0)
		if p.library {
			standbys++
		}
	}
	w.parkStandbys(standbys)
	w.skipOutput()
}

// parkStandbys makes the driver the leader, so that n standbys wait throughout the next operation.
func (w *workload) parkStandbys(n int) {
	ctx, cancel := context.WithTimeout(w.t.Context(), testenv.Patience)
	defer cancel()
	election := w.driver.Election("app/standby")
	_, err := election.Campaign(ctx, w.round())
	testenv.Must(w.t, err)
	testenv.Eventually(w.t, func() error {
		candidates, err := election.Candidates(ctx)
		if err == nil && len(candidates) != n+1 {
			return fmt.Errorf("the candidates are %v, want a leader and %d standbys", candidates, n)
		}
		return err
	})
}

// checkKept runs a round after an operation that must not end any hold.
func (w *workload) checkKept() {
	w.skipOutput()
	w.startRound()
	w.finishRound(true)
}

// checkReacquired runs a round after the programs have reported the loss of their holds.
func (w *workload) checkReacquired() {
	w.skipOutput()
	w.startRound()
	for _, p := range w.programs {
		if p.oneShot {
			testenv.Must(w.t, p.Start())
		}
	}
	w.finishRound(false)
}

func (w *workload) awaitLoss() {
	for _, p := range w.programs {
		p.awaitLoss()
	}
}

func (w *workload) skipOutput() {
	for _, p := range w.programs {
		p.skipOutput()
	}
}

func (w *workload) closeDriver() {
	if w.driver != nil {
		_ = w.driver.Close() // its cluster might be gone
		w.owner.Wait()
	}
}
