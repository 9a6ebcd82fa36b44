package search

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"coordd.dev/test/cluster-sim/seeded"
)

const (
	module        = "coordd.dev/"
	profileHeader = "mode: set\n"
)

// coveredPatterns returns the package patterns whose coverage is measured, relative to the module.
func coveredPatterns() []string {
	return []string{"client", "internal/server/...", "internal/core/..."}
}

// coverFlag returns the build flag that a program needs in order to measure coverage. It omits
// seeded.PacePackage, because Go ignores the overlay of a package that it instruments.
func coverFlag(ctx context.Context, root string) (string, error) {
	list := exec.CommandContext(ctx, "go", "-C", root, "list")
	for _, pattern := range coveredPatterns() {
		list.Args = append(list.Args, module+pattern)
	}
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("list packages: %w", err)
	}
	packages := slices.DeleteFunc(strings.Fields(string(out)), func(p string) bool { return p == module+seeded.PacePackage })
	return "-coverpkg=" + strings.Join(packages, ","), nil
}

// Coverage is the combined statement coverage of several runs. The zero value is ready to use, and the methods are
// safe for concurrent use.
type Coverage struct {
	mu     sync.Mutex
	blocks map[string]block // by position, such as "coordd.dev/client/chan.go:10.2,12.16"
}

type block struct {
	statements int
	covered    int // 0 or 1
}

// add merges the profile that a run has written to file.
func (c *Coverage) add(file string) error {
	profile, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read coverage profile: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks == nil {
		c.blocks = map[string]block{}
	}
	for line := range strings.Lines(strings.TrimPrefix(string(profile), profileHeader)) {
		position, numbers, _ := strings.Cut(strings.TrimSpace(line), " ")
		statements, count, _ := strings.Cut(numbers, " ")
		b := c.blocks[position]
		if b.statements, err = strconv.Atoi(statements); err != nil {
			return fmt.Errorf("read coverage profile: line %q: %w", line, err)
		}
		if count != "0" {
			b.covered = 1
		}
		c.blocks[position] = b
	}
	return nil
}

// Profile returns the coverage in the format that go tool cover reads.
func (c *Coverage) Profile() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	profile := []byte(profileHeader)
	for _, position := range slices.Sorted(maps.Keys(c.blocks)) {
		b := c.blocks[position]
		profile = fmt.Appendln(profile, position, b.statements, b.covered)
	}
	return profile
}

// String returns one line for each package pattern.
func (c *Coverage) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var text strings.Builder
	for _, pattern := range coveredPatterns() {
		dir, tree := strings.CutSuffix(module+pattern, "/...")
		covered, total := 0, 0
		for position, b := range c.blocks {
			if path.Dir(position) == dir || tree && strings.HasPrefix(position, dir+"/") {
				covered += b.covered * b.statements
				total += b.statements
			}
		}
		fmt.Fprintf(&text, "%5.1f%% of %d statements in %s\n", 100*float64(covered)/float64(max(total, 1)), total, pattern)
	}
	return text.String()
}
