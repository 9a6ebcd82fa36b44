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
	platforms []platform // of allPlatforms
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
	return []library{
		{"goproxy", "goproxy", buildGoproxy, func(context.Context) error { return nil }},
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
	only := flags.String("only", "", "comma-separated `parts` to build, of "+strings.Join(o.parts, ", ")+" (default: all)")
	platforms := flags.String("platforms", "", "comma-separated `platforms`, such as linux/amd64 (default: all)")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q; try -help", flags.Arg(0))
	}
	var err error
	if *only != "" {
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
	libraries := slices.DeleteFunc(allLibraries(), func(l library) bool { return !slices.Contains(o.parts, l.name) })
	if err := checkTools(ctx, libraries, o.parts); err != nil {
		return err
	}
	r, err := newRelease(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	fmt.Fprintln(stdout, "version", r.version)
	for _, l := range libraries {
		fmt.Fprintln(stdout, "building", l.name)
		if err := removeMatches(filepath.Join(r.out, l.output)); err != nil {
			return fmt.Errorf("remove earlier result: %w", err)
		}
		if err := l.build(ctx, r); err != nil {
			return fmt.Errorf("build %s: %w", l.name, err)
		}
	}
	parts := slices.DeleteFunc(allParts(), func(p part) bool { return !slices.Contains(o.parts, p.name) })
	for _, target := range o.platforms {
		wanted := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.skips(target) })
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
	return nil
}

// checkTools names all tools that are missing for the libraries, and the parts that can be built without them.
func checkTools(ctx context.Context, libraries []library, parts []string) error {
	var errs []error
	possible := slices.Clone(parts)
	for _, l := range libraries {
		if err := l.check(ctx); err != nil {
			errs = append(errs, fmt.Errorf("cannot build %s: %w", l.name, err))
			possible = slices.DeleteFunc(possible, func(name string) bool { return name == l.name })
		}
	}
	if len(errs) > 0 && len(possible) > 0 {
		errs = append(errs, fmt.Errorf("or build the rest with ONLY=%s (flag -only)", strings.Join(possible, ",")))
	}
	return errors.Join(errs...)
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
