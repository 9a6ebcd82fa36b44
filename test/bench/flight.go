package main

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// A flightResult is a run of Flight.Do with a new key for each call.
type flightResult struct {
	Callers   int           `json:"callers"`
	Keys      int           `json:"keys"`
	Keep      time.Duration `json:"keep_ns"`
	PerSecond float64       `json:"per_second"`
	Entries   float64       `json:"entries_per_run"`
}

// measureFlight measures the runs a second. Results that stay for an hour show by comparison what expiry adds to the log.
func (b *bench) measureFlight(ctx context.Context) error {
	t := table{texts: 1}
	t.add("keep", "callers", "keys", "runs/s", "log entries a run")
	defer t.print(b.text)
	return b.withWorkers(ctx, 1, func(d *daemons.Cluster, clients []*client.Client) error {
		leader, err := d.Leader(ctx)
		if err != nil {
			return err
		}
		for i, r := range []flightResult{
			{Callers: 1, Keys: 1_000}, {Callers: 1, Keys: 1_000, Keep: time.Hour},
			{Callers: 256, Keys: 100_000}, {Callers: 256, Keys: 100_000, Keep: time.Hour},
		} {
			b.progress("Flight with %d callers", r.Callers)
			if err := r.measure(ctx, leader, client.NewFlight[int](clients[0], fmt.Sprint("flight", i), client.WithKeep(r.Keep))); err != nil {
				return err
			}
			b.report.Flight = append(b.report.Flight, r)
			t.add(r.Keep.String(), fmt.Sprint(r.Callers), formatCount(float64(r.Keys)), formatCount(r.PerSecond), fmt.Sprintf("%.3f", r.Entries))
		}
		return nil
	})
}

func (r *flightResult) measure(ctx context.Context, leader *daemons.Node, g *client.Flight[int]) error {
	before, err := logSizeOf(ctx, leader)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := forEach(r.Callers, r.Keys, func(key int) error {
		_, err := g.Do(ctx, fmt.Sprint(key), func(context.Context, client.Token) (int, error) { return key, nil })
		return err
	}); err != nil {
		return err
	}
	r.PerSecond = float64(r.Keys) / time.Since(began).Seconds()
	after, err := logSizeOf(ctx, leader)
	r.Entries = float64(after.entries-before.entries) / float64(r.Keys)
	return err
}
