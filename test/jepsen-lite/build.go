package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/rig"
	"coordd.dev/test/overlay"
)

// binaries has the paths of the programs that a run starts.
type binaries struct {
	coordd   string // the current coordd, with failpoints and a clock that can be set
	older    string // what nodes start with: coordd with the state machine's previous version, or a release
	coordctl string // as users have it
	worker   string // this program, with a clock that can be set
	released string // this program as of the release; empty without one. Its clock cannot be set
	etcd     string // empty unless the engine needs an etcd cluster
}

// build builds all programs in new directories below dir.
func build(ctx context.Context, dir string, s settings) (binaries, error) {
	var b binaries
	root, err := overlay.Root(ctx)
	if err != nil {
		return b, err
	}
	edits, err := readEdits(s.editsFile)
	if err != nil {
		return b, err
	}
	edits = append(edits, rig.ClockEdits()...)
	failpoints := []string{testenv.TagsFlag("failpoints")}
	all := []program{
		{&b.coordd, "coordd.dev/cmd/coordd", edits, failpoints},
		{&b.older, "coordd.dev/cmd/coordd", append(slices.Clip(edits), overlay.PreviousVersion()), failpoints},
		{&b.coordctl, "coordd.dev/cmd/coordctl", nil, nil},
		{&b.worker, "coordd.dev/test/jepsen-lite", edits, nil},
	}
	if s.engine.external {
		all = append(all, program{&b.etcd, daemons.EtcdPackage, nil, nil})
	}
	// The first build fills the build cache with most packages that the others need.
	if err := all[0].build(ctx, root, dir); err != nil {
		return b, err
	}
	if s.release != "" {
		if err := b.buildRelease(ctx, root, dir, s); err != nil {
			return b, err
		}
		all = slices.DeleteFunc(all, func(p program) bool { return p.binary == &b.older })
	}
	others, ctx := errgroup.WithContext(ctx)
	for _, p := range all[1:] {
		others.Go(func() error { return p.build(ctx, root, dir) })
	}
	return b, others.Wait()
}

// readEdits returns the edits in a file, or none if path is empty.
func readEdits(path string) (edits []overlay.Edit, err error) {
	if path == "" {
		return nil, nil
	}
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &edits)
	}
	if err != nil {
		return nil, fmt.Errorf("read edits: %w", err)
	}
	return edits, nil
}

// buildRelease builds nodes and clients from a release's source. These binaries do not support clock
// skew, because the clock patches apply only to the current source.
func (b *binaries) buildRelease(ctx context.Context, root, dir string, s settings) error {
	tree := filepath.Join(dir, "release")
	if err := os.Mkdir(tree, 0o700); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	if err := overlay.Checkout(ctx, root, s.release, tree); err != nil {
		return err
	}
	// Without failpoints, this build shares its compiled packages with test/compat.
	tags := ""
	for _, f := range failpointFaults() {
		if selected, _ := matches(s.faultPatterns, f.kind); selected { // the patterns have been validated
			tags = "failpoints"
		}
	}
	b.older, b.released = filepath.Join(tree, "bin", "coordd"), filepath.Join(tree, "bin", "jepsen-lite")
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags", "-w", testenv.TagsFlag(tags),
		"-o", filepath.Join(tree, "bin")+string(filepath.Separator), "./cmd/coordd", "./test/jepsen-lite")
	build.Dir = tree
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build release %s: %w\n%s", s.release, err, out)
	}
	return nil
}

// A program is a binary to build from a package with edits.
type program struct {
	binary *string // build stores the path here
	pkg    string
	edits  []overlay.Edit
	flags  []string
}

func (p program) build(ctx context.Context, root, dir string) error {
	to, err := os.MkdirTemp(dir, "build-")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	edited := filepath.Join(to, "edited")
	if err := os.Mkdir(edited, 0o700); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	list, err := overlay.Write(root, edited, p.edits)
	if err != nil {
		return err
	}
	*p.binary, err = daemons.Build(ctx, p.pkg, to, slices.Concat(p.flags, []string{"-overlay", list, "-ldflags", "-w"})...)
	return err
}
