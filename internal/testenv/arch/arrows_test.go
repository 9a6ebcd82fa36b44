package arch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A part is a group of packages with the same rights to import.
type part struct {
	name     string
	packages string // paths, separated by spaces; one that ends in /... stands for a tree
	imports  string // names of parts, and paths of single packages
}

// parts are listed from the bottom up, so a part imports only itself and earlier ones. A package belongs to
// the first part that lists it. ARCHITECTURE.md has a drawing.
var parts = []part{
	{"base", "internal/core internal/core/wire internal/core/cow internal/core/quota internal/core/waitqueue", "base"},
	{"primitives", "lock election channel latch limiter table", "base"},
	{"clientsession", "internal/core/clientsession", ""},
	{"core", "internal/core/keyop internal/core/session internal/core/machine", "core base primitives"},
	{"query", "internal/core/query", "core base primitives"},

	{"shared", "api/... internal/backup internal/display/shell internal/platform/... internal/rpc/...", "shared internal/core"},
	{"raftstore", "raftstore raftstore/internal/...", "raftstore shared"},
	{"engines", "raftstore/...", "engines raftstore shared"},
	{"client", "client/...", "client shared clientsession internal/core"},
	{"display", "internal/display", "client shared internal/core"},
	{"server", "internal/server/...", "server raftstore shared query core clientsession primitives base"},
	{"frontend", "internal/frontend/...", "frontend server display shared core base"},
	{"node", "internal/node/...", "node frontend server display engines raftstore shared core base"},

	{"cli/app", "internal/cli/app", "cli/app " + belowCLI},
	{"cli/process", "internal/cli/process", "cli/app " + belowCLI},
	{"cli/run", "internal/cli/run internal/cli/schedule", "cli/run cli/process cli/app " + belowCLI},
	{"cli/cleanup", "internal/cli/cleanup", "cli/app " + belowCLI},
	{"cli/data", "internal/cli/data", "cli/cleanup cli/run cli/process cli/app " + belowCLI},
	{"cli/admin", "internal/cli/admin", "cli/app " + belowCLI},
	{"cli/inspect", "internal/cli/inspect internal/cli/top", "cli/inspect cli/cleanup cli/admin cli/app " + belowCLI},
	{"cli/bench", "internal/cli/bench", "cli/app " + belowCLI},

	{"cmdline", "cmd/internal/cmdline/manpage cmd/internal/cmdline/completion", "shared"},
	{"coordd", "cmd/coordd", "cmdline internal/node shared"},
	{"coordctl", "cmd/coordctl", "cmdline cli/app cli/process cli/run cli/data cli/cleanup cli/admin cli/inspect cli/bench " + belowCLI},
	{"clientmodule", "cmd/internal/clientmodule", "internal/platform/buildinfo internal/display/shell"},
	{"coordtest", "coordtest/...", "coordtest internal/frontend/redis server client engines raftstore shared base"},

	{"model", "internal/testenv/model", "core base primitives"},
	{"testenv", "internal/testenv/... cmd/internal/cmdline/manpage/manpagetest", "testenv coordtest"},
	{"cli/clitest", "internal/cli/clitest", "testenv shared"},
	{"simulation", "test/sim/...", "simulation model core clientsession primitives base"},
	{"workloads", "test/jepsen-lite/load test/jepsen-lite/history", "workloads client"},
	{"overlays", "test/overlay test/cluster-sim/seeded test/cluster-sim/etcdhook test/cluster-sim/etcdhook/patch test/cluster-sim/trial", "overlays"},
	{"world", "test/cluster-sim/world test/cluster-sim/contract test/cluster-sim/oracle test/cluster-sim/shop", "world workloads overlays node frontend server client engines raftstore shared core base"},
	{"test", "test/...", "test workloads overlays testenv coordtest client engines raftstore shared internal/server/oidc/oidctest"},
	{"examples", "examples/...", "examples testenv coordtest client"},
}

const belowCLI = "display client shared internal/core"

func TestArrows(t *testing.T) {
	packages := list(t, allModules...)
	for _, p := range packages {
		for _, fault := range forbiddenImports(p) {
			t.Error(fault)
		}
	}
	for _, path := range []string{"client", "test/sim", "examples/cache"} {
		if !slices.ContainsFunc(packages, func(p listed) bool { return p.relativePath() == path }) {
			t.Errorf("%s was not checked", path)
		}
	}
}

// forbiddenImports returns a message for each import of p that its part does not allow.
func forbiddenImports(p listed) []string {
	own := partOf(p.relativePath())
	if own < 0 {
		return []string{p.relativePath() + " belongs to no part"}
	}
	allowed := strings.Fields(parts[own].imports)
	var faults []string
	for _, imported := range p.Imports {
		path, ours := strings.CutPrefix(imported, module)
		if !ours || slices.Contains(allowed, path) {
			continue
		}
		if other := partOf(path); other < 0 || !slices.Contains(allowed, parts[other].name) {
			faults = append(faults, fmt.Sprintf("%s must not import %s", p.relativePath(), path))
		}
	}
	return faults
}

// partOf returns the index of the part to which a package belongs, or -1.
func partOf(path string) int {
	return slices.IndexFunc(parts, func(p part) bool {
		return slices.ContainsFunc(strings.Fields(p.packages), func(pattern string) bool { return matches(pattern, path) })
	})
}

func matches(pattern, path string) bool {
	if tree, ok := strings.CutSuffix(pattern, "/..."); ok {
		return path == tree || strings.HasPrefix(path, tree+"/")
	}
	return pattern == path
}

// No part may import a later one, so the rules allow no cycle between parts.
func TestArrowsHaveNoCycle(t *testing.T) {
	for i, p := range parts {
		for name := range strings.FieldsSeq(p.imports) {
			other := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
			if other < 0 {
				other = partOf(name)
			}
			if other < 0 || other > i {
				t.Errorf("%s may import %s, which is neither that part nor an earlier one", p.name, name)
			}
		}
	}
}

func TestArrowsRefuse(t *testing.T) {
	for _, c := range []struct {
		from, to string
		allowed  bool
	}{
		{"lock", "internal/core/waitqueue", true},
		{"lock", "internal/core/session", false},
		{"lock", "channel", false},
		{"internal/core/waitqueue", "lock", false},
		{"internal/core/query", "internal/core/machine", true},
		{"internal/core/machine", "internal/core/query", false},
		{"raftstore", "internal/core", false},
		{"raftstore/hraft", "internal/core/machine", false},
		{"client", "internal/core", true},
		{"client", "internal/core/waitqueue", false},
		{"client", "raftstore", false},
		{"internal/server/keys", "client", false},
		{"internal/server", "raftstore/hraft", false},
		{"internal/cli/admin", "internal/server", false},
		{"internal/cli/admin", "internal/node/peer", false},
		{"internal/cli/run", "internal/cli/data", false},
		{"cmd/coordd", "raftstore/hraft", false},
		{"cmd/coordctl", "internal/server", false},
		{"test/sim", "internal/testenv/model", true},
		{"internal/server", "internal/testenv/model", false},
		{"util", "lock", false},
	} {
		faults := forbiddenImports(listed{ImportPath: module + c.from, Imports: []string{"fmt", module + c.to}})
		if (len(faults) == 0) != c.allowed {
			t.Errorf("%s imports %s: got %q, want allowed = %v", c.from, c.to, faults, c.allowed)
		}
	}
}
