package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

const (
	presentBuild  = "present"
	driverPackage = "coordd.dev/test/bench/driver"
)

// A build is a version of the nodes and their clients.
type build struct {
	name           string
	coordd, driver string // paths of the programs
	source         string // of the clients for Python and TypeScript; "" is the checkout
}

// prepare builds the programs that the parts need, unless they are in the directory b.programs. It comes before all
// measurements, because the production setting has no network for downloads.
func (b *bench) prepare(ctx context.Context) error {
	var errs []error
	program := func(name, pkg string) string {
		path := filepath.Join(b.programs, name)
		if !exists(path) {
			b.progress("building %s", name)
			_, err := daemons.Build(ctx, pkg, b.programs)
			errs = append(errs, err)
		}
		return path
	}
	if b.coordd == "" {
		b.coordd = program("coordd", daemons.CoorddPackage)
	}
	if b.hasPart("pairs", "failover") {
		b.etcd = program("etcd", daemons.EtcdPackage)
	}
	b.builds = append([]build{{name: presentBuild, coordd: b.coordd}}, b.otherNodes...)
	if b.hasPart("builds", "followers", "clients") {
		for i := range b.builds {
			b.builds[i].driver = program("driver", driverPackage)
		}
	}
	if b.release != "" {
		dir := filepath.Join(b.programs, "release-"+b.release)
		r := build{name: b.release, coordd: filepath.Join(dir, "coordd"), driver: filepath.Join(dir, "driver"), source: dir}
		if !exists(r.coordd) || !exists(r.driver) {
			b.progress("building release %s", b.release)
			errs = append(errs, buildRelease(ctx, b.release, dir))
		}
		b.builds = append(b.builds, r)
	}
	return errors.Join(errs...)
}

func (b *bench) hasPart(names ...string) bool {
	return slices.ContainsFunc(b.parts, func(p part) bool { return slices.Contains(names, p.name) })
}

// buildRelease writes the source of a commit to dir, and builds its coordd and the present driver there.
func buildRelease(ctx context.Context, commit, dir string) error {
	root, err := overlay.Root(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	if err := overlay.Checkout(ctx, root, commit, dir); err != nil {
		return err
	}
	err = os.RemoveAll(filepath.Join(dir, "test")) // with its go.mod, so that the driver joins the module of the client
	for _, pkg := range []string{"test/bench/loop", "test/bench/driver"} {
		err = errors.Join(err, os.CopyFS(filepath.Join(dir, pkg), os.DirFS(filepath.Join(root, pkg))))
	}
	if err != nil {
		return fmt.Errorf("copy the driver: %w", err)
	}
	return runIn(ctx, dir, "env", "GOWORK=off", "go", "build", "-ldflags=-s", "-o", ".", daemons.CoorddPackage, driverPackage)
}

func runIn(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %v: %w\n%s", cmd, err, out)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
