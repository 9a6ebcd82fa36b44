package main

import (
	"context"
	"time"

	"coordd.dev/test/bench/loop"
)

// pausingWorkloads returns the workloads that suffer if a leader waits for callers to return.
func pausingWorkloads() []loop.Workload {
	return []loop.Workload{
		{Callers: 8, Sessions: 8, Pause: 2 * time.Millisecond},
		{Callers: 8, Sessions: 8, Pause: 20 * time.Millisecond},
		{Callers: 9, Sessions: 9, Pause: 5 * time.Millisecond, Busy: 8},
	}
}

// measureBuilds measures the Go client and the nodes of each build with all workloads.
func (b *bench) measureBuilds(ctx context.Context) error {
	base, err := measureBaseline(b.dir)
	if err != nil {
		return err
	}
	err = b.inRounds(ctx, func(s *system, clusters []*cluster) error {
		measure := func(kind string, loads ...loop.Workload) error {
			var subjects []*subject
			for _, c := range clusters {
				subjects = append(subjects, c.goClient(ctx, s, kind, kind))
			}
			for _, w := range loads {
				if err := b.takeTurns(ctx, &b.report.Builds, subjects, w); err != nil {
					return err
				}
			}
			return nil
		}
		if err := measure("awaited", append(workloads(), pausingWorkloads()...)...); err != nil {
			return err
		}
		return measure("not-awaited", ownLocks(1), ownLocks(8), ownLocks(maxSessions))
	})
	if err != nil {
		return err
	}
	b.report.Builds.printTables(b.text, "Unlock", commandsColumn())
	if r := b.report.Builds.find("awaited", presentBuild, ownLocks(1)); r != nil {
		base.printFloor(b.text, r.Total.speed)
	}
	return nil
}
