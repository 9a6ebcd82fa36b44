package main

import (
	"context"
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
func (b *bench) measureSettings(ctx context.Context, args []string) error {
	if slices.Contains(b.settings, local) {
		if err := b.measureParts(ctx); err != nil {
			return err
		}
	}
	if !slices.Contains(b.settings, production) {
		return nil
	}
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

// measureParts measures in the setting of this process, and writes the results after each part.
func (b *bench) measureParts(ctx context.Context) error {
	for _, p := range b.parts {
		if !p.bothSettings && b.report.Setting == production && slices.Contains(b.settings, local) {
			continue
		}
		fmt.Fprintf(b.text, "## %s, %s setting\n\n", p.name, b.report.Setting)
		began := time.Now()
		if err := p.run(b, ctx); err != nil {
			return fmt.Errorf("measure %s: %w", p.name, err)
		}
		b.progress("%s took %v", p.name, time.Since(began).Round(time.Second))
		if err := b.report.write(b.out); err != nil {
			return err
		}
	}
	return nil
}
