// Command planted checks that the tests catch known bugs. It puts one bug at a time into the source
// code, runs the simulation or the test that must catch the bug, and prints what failed
// and how soon.
//
//	go run ./test/planted                  try all bugs; make planted does the same
//	go run ./test/planted lifo 'chan-*'    try these
//	go run ./test/planted -list            list the bugs
//	go run ./test/planted -search 5m 'raft-*'
//	                                       let test/cluster-sim search for these, in place of their tests
//	go run ./test/planted -jepsen '-seed 1 -workloads flight' 'flight-*'
//	                                       the same with test/jepsen-lite
//
// A bug is a list of edits of source files. The edited files exist only in the build, never in the
// tree (package overlay). If the text that an edit replaces changes, the tests of this package fail
// until the bug is updated.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/overlay"
)

func main() {
	if err := mainErr(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func mainErr(ctx context.Context, args []string, out io.Writer) error {
	f := flag.NewFlagSet("planted", flag.ContinueOnError)
	simTime := f.Duration("duration", 10*time.Second, "run the simulation at least this long for each bug")
	searchTime := f.Duration("search", 0, "let the simulation of the whole cluster search this long for each bug, from a random seed on")
	jepsenFlags := f.String("jepsen", "", "run test/jepsen-lite with these `flags` for each bug")
	listOnly := f.Bool("list", false, "list the bugs and try none")
	if err := f.Parse(args); err != nil {
		return err
	}
	chosen, err := choose(bugs(), f.Args())
	if err != nil {
		return err
	}
	if *listOnly {
		for _, b := range chosen {
			fmt.Fprintf(out, "%-24s %s (%s)\n", b.name, b.description, b.catcher)
		}
		return nil
	}
	root, err := overlay.Root(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "planted")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	edits, err := combine(root, chosen)
	if err != nil {
		return err
	}
	list, err := overlay.Write(root, dir, edits)
	if err != nil {
		return err
	}
	r := &runner{root: root, dir: dir, edits: edits, overlay: list, simTime: *simTime, searchTime: *searchTime, programs: map[string]string{}}
	switch {
	case *jepsenFlags != "":
		return tryAll(ctx, (&jepsenRunner{runner: r, flags: *jepsenFlags}).try, chosen, out)
	case *searchTime > 0:
		return tryAll(ctx, r.searchAtRandom, chosen, out)
	}
	return tryAll(ctx, r.try, chosen, out)
}

// choose returns the bugs whose names match any of the patterns, or all bugs if there is no pattern.
func choose(all []bug, patterns []string) ([]bug, error) {
	if len(patterns) == 0 {
		return all, nil
	}
	var chosen []bug
	for _, p := range patterns {
		found := false
		for _, b := range all {
			matches, err := path.Match(p, b.name)
			if err != nil {
				return nil, fmt.Errorf("pattern %q: %w", p, err)
			}
			found = found || matches
			if matches && !slices.ContainsFunc(chosen, func(c bug) bool { return c.name == b.name }) {
				chosen = append(chosen, b)
			}
		}
		if !found {
			return nil, fmt.Errorf("no bug is called %q; see -list", p)
		}
	}
	return chosen, nil
}

// tryAll prints for each bug whether it was caught, and returns an error if one was not.
func tryAll(ctx context.Context, try func(context.Context, int, *bug) (result, error), chosen []bug, out io.Writer) error {
	begin := time.Now()
	var missed []string
	var total, longest time.Duration
	for i, b := range chosen {
		res, err := try(ctx, i+1, &b)
		if err != nil {
			return fmt.Errorf("plant %s: %w", b.name, err)
		}
		if res.outputWithout != "" {
			fmt.Fprintf(out, "%s: output of the test without the bug:\n%s\n", b.name, res.outputWithout)
		}
		if !res.caught {
			missed = append(missed, b.name)
		}
		total += res.took
		longest = max(longest, res.took)
		fmt.Fprintf(out, "%3d/%d %-22s %7.2fs  %s\n%40s%s\n", i+1, len(chosen), b.name, res.took.Seconds(), b.description,
			"", shorten(b.catcher+": "+res.message))
	}
	fmt.Fprintf(out, "\n%d bugs, %d caught. The tests took %.0fs, the longest %.1fs, and %v with the builds.\n", len(chosen),
		len(chosen)-len(missed), total.Seconds(), longest.Seconds(), time.Since(begin).Round(time.Second))
	if len(missed) > 0 {
		return fmt.Errorf("not caught: %q", missed)
	}
	return nil
}

// shorten returns the first line of a text, cut off so that the report fits into a terminal of 130
// columns.
func shorten(text string) string {
	const maxLength = 90
	line, _, _ := strings.Cut(text, "\n")
	if r := []rune(line); len(r) > maxLength {
		return string(r[:maxLength-1]) + "…"
	}
	return line
}
