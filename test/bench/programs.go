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
	driverDir     = "test/bench/driver"
	driverPackage = "coordd.dev/" + driverDir
	typeScriptDir = "clients/typescript"
)

// A build is a version of the nodes and their clients.
type build struct {
	name                     string
	coordd, coordctl, driver string // paths of the programs
	source                   string // tree with the clients for Python and TypeScript
}

// prepare builds the programs that the parts need, unless they are in the directory b.programs. It comes before all
// measurements, because the production setting has no network for downloads.
func (b *bench) prepare(ctx context.Context) (err error) {
	if b.root, err = overlay.Root(ctx); err != nil {
		return err
	}
	var errs []error
	program := func(name, pkg string) string {
		path := filepath.Join(b.programs, name)
		if !exists(path) {
			b.progress("building %s", name)
			built, err := daemons.Build(ctx, pkg, b.programs)
			path, errs = built, append(errs, err)
		}
		return path
	}
	if b.coordd == "" {
		b.coordd = program("coordd", daemons.CoorddPackage)
	}
	if b.hasPart("pairs", "failover", "etcd-faults") || b.fleet.uses(etcdFleet) || b.hasSpeedRow(etcdSystem, nil) {
		b.etcd = program("etcd", daemons.EtcdPackage)
	}
	if b.hasSpeedRow(etcdSystem, func(c speedCase) bool { return c.client == viaCoordctl }) {
		b.etcdctl, b.etcdutl = program("etcdctl", "go.etcd.io/etcd/etcdctl/v3"), program("etcdutl", "go.etcd.io/etcd/etcdutl/v3")
	}
	if b.hasSpeedRow(jetStreamSystem, nil) || b.hasSpeedRow(jetStream5000, nil) {
		b.natsServer = program("nats-server", "github.com/nats-io/nats-server/v2")
	}
	b.builds = append([]build{{name: presentBuild, coordd: b.coordd}}, b.otherNodes...)
	if b.hasPart("builds", "clients", "speed") {
		for i := range b.builds {
			b.builds[i].driver, b.builds[i].source = program("driver", driverPackage), b.root
		}
	}
	if b.hasPart("speed") || b.teams != "" || b.fill != "" {
		for i := range b.builds {
			b.builds[i].coordctl = program("coordctl", daemons.CoordctlPackage)
		}
	}
	if b.release != "" {
		dir := filepath.Join(b.programs, "release-"+b.release)
		r := build{name: b.release, coordd: filepath.Join(dir, "coordd"), coordctl: filepath.Join(dir, "coordctl"), driver: filepath.Join(dir, "driver"), source: dir}
		if !exists(r.coordd) || !exists(r.coordctl) || !exists(r.driver) {
			b.progress("building release %s", b.release)
			errs = append(errs, buildRelease(ctx, b.root, b.release, dir))
		}
		if b.hasPart("clients", "speed") || b.fleet.uses(typeScriptFleet) {
			errs = append(errs, buildTypeScript(ctx, b.root, dir))
		}
		b.builds = append(b.builds, r)
	}
	return errors.Join(errs...)
}

func (b *bench) hasPart(names ...string) bool {
	return slices.ContainsFunc(b.parts, func(p part) bool { return slices.Contains(names, p.name) })
}

// hasSpeedRow reports whether the part "speed" measures a system, in a case that matches unless that is nil.
func (b *bench) hasSpeedRow(system string, matches func(speedCase) bool) bool {
	return b.hasPart("speed") && slices.ContainsFunc(b.speedCases(), func(c speedCase) bool {
		return slices.Contains(b.systemsOf(c), system) && (matches == nil || matches(c))
	})
}

// buildRelease extracts a commit into dir. It then builds coordd, coordctl and the current benchmark driver
// against that source tree.
func buildRelease(ctx context.Context, root, commit, dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	if err := overlay.Checkout(ctx, root, commit, dir); err != nil {
		return err
	}
	err := os.RemoveAll(filepath.Join(dir, "test")) // with its go.mod, so that the driver joins the module of the client
	for _, pkg := range []string{"test/bench/loop", "test/bench/fleet", "test/bench/workload", driverDir} {
		err = errors.Join(err, os.CopyFS(filepath.Join(dir, pkg), os.DirFS(filepath.Join(root, pkg))))
	}
	if err != nil {
		return fmt.Errorf("copy the driver: %w", err)
	}
	return runIn(ctx, dir, "env", "GOWORK=off", "go", "build", "-ldflags=-s", "-o", ".", daemons.CoorddPackage, daemons.CoordctlPackage, driverPackage)
}

// buildTypeScript builds the client of a release with the tools of the checkout, if those are installed.
func buildTypeScript(ctx context.Context, root, release string) error {
	tools, dir := filepath.Join(root, typeScriptDir, "node_modules"), filepath.Join(release, typeScriptDir)
	if !exists(tools) || exists(filepath.Join(dir, "dist")) {
		return nil
	}
	if err := os.Symlink(tools, filepath.Join(dir, "node_modules")); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("link the tools for TypeScript: %w", err)
	}
	return runIn(ctx, dir, "npm", "run", "build")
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
