package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseOptions(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		err = build(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

// Options say what to build.
type options struct {
	out       string     // directory for the results
	version   string     // empty: from git
	dirty     bool       // build although files differ from the commit
	parts     []string   // of allParts
	requested bool       // the parts were named, so none of them may be left out
	platforms []platform // of allPlatforms
}

// libraries returns the chosen libraries.
func (o options) libraries() []library {
	return slices.DeleteFunc(allLibraries(), func(l library) bool { return !slices.Contains(o.parts, l.name) })
}

// platformParts returns the chosen parts that are built for each platform.
func (o options) platformParts() []part {
	return slices.DeleteFunc(allParts(), func(p part) bool { return !slices.Contains(o.parts, p.name) })
}

// A part is one kind of result.
type part struct {
	name   string
	output string // pattern of its file for a platform, of any version; see (platform).expand
	build  func(context.Context, *release, platform) error
	skips  func(platform) bool // platforms for which there is none
}

func allParts() []part {
	return []part{
		{"deb", "coordd_*_ARCH.deb", buildDeb, platform.isMac},
		{"rpm", "coordd-*.MACHINE.rpm", buildRPM, platform.isMac},
		{"tarball", "coordd-*-OS-ARCH.tar.gz", buildTarball, func(platform) bool { return false }},
		{"image", "coordd-*-ARCH-image.tar", buildImage, platform.isMac},
	}
}

// A library is a part that does not depend on a platform: the client for one language.
type library struct {
	name   string
	output string // pattern of its file or directory, of any version
	build  func(context.Context, *release) error
	check  func(context.Context) error // says which tool is missing
}

func allLibraries() []library {
	onlyGo := func(context.Context) error { return nil }
	return []library{
		{"goproxy", "goproxy", buildGoproxy, onlyGo},
		{"client-module", "coordd-*-client-module.tar.gz", buildClientModule, onlyGo},
		{"wheel", "coordd-*.whl", buildWheel, checkFlit},
		{"npm", "coordd-*.tgz", buildNPM, checkNPM},
	}
}

func partNames() []string {
	var names []string
	for _, l := range allLibraries() {
		names = append(names, l.name)
	}
	for _, p := range allParts() {
		names = append(names, p.name)
	}
	return names
}

func parseOptions(args []string, stderr io.Writer) (options, error) {
	o := options{parts: partNames(), platforms: allPlatforms()}
	flags := flag.NewFlagSet("packages", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.out, "out", "dist", "`directory` for the results")
	flags.StringVar(&o.version, "version", "", "`version`, such as v1.2.0 (default: the tag of the commit, or Go's pseudo-version)")
	flags.BoolVar(&o.dirty, "dirty", false, "build although files differ from the commit; the version then ends in dirty")
	only := flags.String("only", "", "comma-separated `parts` to build, of "+strings.Join(o.parts, ", ")+" (default: all for which this machine has the tools)")
	platforms := flags.String("platforms", "", "comma-separated `platforms`, such as linux/amd64 (default: all)")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q; try -help", flags.Arg(0))
	}
	var err error
	if o.requested = *only != ""; o.requested {
		if o.parts, err = choose("part", *only, o.parts); err != nil {
			return o, err
		}
	}
	if *platforms != "" {
		if o.platforms, err = choosePlatforms(*platforms); err != nil {
			return o, err
		}
	}
	o.out, err = filepath.Abs(o.out)
	return o, err
}

// choose returns the elements of a comma-separated list, which must all be in known.
func choose(what, list string, known []string) ([]string, error) {
	chosen := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	for _, c := range chosen {
		if !slices.Contains(known, c) {
			return nil, fmt.Errorf("unknown %s %q: choose from %s", what, c, strings.Join(known, ", "))
		}
	}
	return chosen, nil
}

// build builds what the options say, and reports each step.
func build(ctx context.Context, o options, stdout io.Writer) (err error) {
	began := time.Now()
	if o.requested {
		if err := checkRequested(ctx, o); err != nil {
			return err
		}
	}
	r, err := newRelease(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	fmt.Fprintln(stdout, "version", r.version)
	leftOut, err := r.buildLibraries(ctx, o, stdout)
	if err != nil {
		return err
	}
	for _, target := range o.platforms {
		wanted := slices.DeleteFunc(o.platformParts(), func(p part) bool { return p.skips(target) })
		if len(wanted) == 0 {
			continue
		}
		fmt.Fprintln(stdout, "building for", target)
		if err := r.stage(ctx, target); err != nil {
			return err
		}
		if err := r.buildParts(ctx, target, wanted); err != nil {
			return err
		}
	}
	names, err := writeChecksums(r.out)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "built in %v; %s has:\n", time.Since(began).Round(time.Second), r.out)
	for _, name := range names {
		fmt.Fprintln(stdout, " ", name)
	}
	for _, message := range leftOut {
		fmt.Fprintln(stdout, message)
	}
	return nil
}

// buildLibraries builds the chosen libraries. It returns a message for each one that it has left out.
func (r *release) buildLibraries(ctx context.Context, o options, stdout io.Writer) (leftOut []string, err error) {
	for _, l := range o.libraries() {
		if err := removeMatches(filepath.Join(r.out, l.output)); err != nil {
			return nil, fmt.Errorf("remove earlier result: %w", err)
		}
		err := l.check(ctx)
		if err == nil {
			fmt.Fprintln(stdout, "building", l.name)
			err = l.build(ctx, r)
		}
		if _, missing := errors.AsType[*missingToolError](err); missing && !o.requested && ctx.Err() == nil {
			leftOut = append(leftOut, fmt.Sprintf("left out %s: %v", l.name, err))
		} else if err != nil {
			return nil, fmt.Errorf("build %s: %w", l.name, err)
		}
	}
	return leftOut, nil
}

// buildParts builds the parts for a platform at the same time, because each compresses the programs.
func (r *release) buildParts(ctx context.Context, target platform, parts []part) error {
	var running sync.WaitGroup
	errs := make([]error, len(parts))
	for i, p := range parts {
		running.Go(func() {
			err := removeMatches(filepath.Join(r.out, target.expand(p.output)))
			if err == nil {
				err = p.build(ctx, r, target)
			}
			if err != nil {
				errs[i] = fmt.Errorf("build the %s for %s: %w", p.name, target, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// removeMatches deletes the files that match a pattern, because those of another version have other names.
func removeMatches(pattern string) error {
	found, err := filepath.Glob(pattern)
	for _, path := range found {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
