package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"coordd.dev/test/bench/latency"
)

// The settings in which the systems are measured.
const (
	local      = "local"      // loopback and one disk
	production = "production" // see package latency
)

// productionCommand is the first argument of the process that runs inside the production setting.
const productionCommand = "in-production"

// measureSettings measures the parts in each setting. args are those of this process.
func (b *bench) measureSettings(ctx context.Context, args []string) (err error) {
	if slices.Contains(b.settings, local) {
		err = b.measureParts(ctx)
	}
	if slices.Contains(b.settings, production) && ctx.Err() == nil {
		err = errors.Join(err, b.measureInProduction(ctx, args))
	}
	return err
}

// measureInProduction runs this program again, inside the production setting.
func (b *bench) measureInProduction(ctx context.Context, args []string) error {
	if err := latency.Check(); err != nil {
		return fmt.Errorf("this machine can only measure with -settings %s: %w", local, err)
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("start another process: %w", err)
	}
	if b.delays.Dir, err = b.newDir(production); err != nil {
		return err
	}
	args = slices.Concat([]string{productionCommand}, args, []string{"-dir", b.delays.Dir, "-programs", b.programs})
	cmd := latency.Command(ctx, b.delays, self, args...)
	cmd.Stdout, cmd.Stderr = b.text, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("measure in the production setting: %w", err)
	}
	return nil
}

// measureParts runs the benchmarks in this process's environment and saves the results after each one.
// It continues if a benchmark fails, so that one failure does not waste a long run.
func (b *bench) measureParts(ctx context.Context) (failed error) {
	for _, p := range b.parts {
		if !p.bothSettings && b.report.Setting == production && slices.Contains(b.settings, local) {
			continue
		}
		fmt.Fprintf(b.text, "## %s, %s setting\n\n", p.name, b.report.Setting)
		began := time.Now()
		if err := p.run(b, ctx); err != nil {
			failed = errors.Join(failed, fmt.Errorf("measure %s: %w", p.name, err))
		}
		b.progress("%s took %v", p.name, time.Since(began).Round(time.Second))
		if err := cmp.Or(ctx.Err(), b.report.write(b.out)); err != nil {
			return errors.Join(failed, err)
		}
	}
	return failed
}
