package compat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

// A manual accounts for every Python, JavaScript and TypeScript block in the documentation of a release.
type manual struct {
	recipes string  // the page whose blocks the release's own test runs
	redis   []block // not run, because they use Redis libraries instead of the clients
	imports string  // the names that TypeScript samples import from samples/COMMIT/surroundings.ts
	samples []sample
}

// A block identifies a code block.
type block struct {
	page  string
	index int // among the page's blocks in Python, JavaScript and TypeScript, from 0
}

// A sample describes how to run a block.
type sample struct {
	page          string
	index         int
	before, after string // the code around it
	prints        string // a regular expression
}

// A listing is the contents of a block.
type listing struct{ language, code string }

var (
	codeBlock        = regexp.MustCompile("(?s)\n *```(python|js|javascript|ts|typescript)(\n.*?\n) *```")
	missingFramework = regexp.MustCompile(`No module named '(django|fastapi|celery)'`)
)

// TestManualOfClients runs the Python and TypeScript programs of each release with the current clients and nodes.
func TestManualOfClients(t *testing.T) {
	tested := needReleases(t, releases[1:]...)
	testenv.Needs(t, "node", "npm", "python3")
	now := checkout(t)
	typescript := filepath.Join(now, "clients/typescript")
	run(t, typescript, "npm", "run", "build")
	for _, r := range tested {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			old, dir := source(t, r.commit), t.TempDir()
			project := filepath.Join(old, "examples/recipes/typescript")
			run(t, project, "mkdir", "-p", "node_modules/coordd")
			run(t, typescript, "cp", "-R", "dist", "package.json", filepath.Join(project, "node_modules/coordd"))
			run(t, project, "cp", "-R", "node_modules", "package.json", "tsconfig.json", filepath.Join(now, "test/compat/samples", r.commit)+"/.", dir)
			commands := r.manual.writeSamples(t, old, dir)
			t.Run("recipes", func(t *testing.T) {
				t.Parallel()
				runOldRecipes(t, old, now)
			})
			t.Run("samples", func(t *testing.T) {
				t.Parallel()
				r.manual.runSamples(t, now, dir, commands)
			})
		})
	}
}

// readBlocks returns the blocks in the documentation of a source tree.
func readBlocks(t *testing.T, tree string) map[block]listing {
	blocks := map[block]listing{}
	for _, pattern := range []string{"README.md", "docs/*.md", "clients/*/README.md"} {
		pages, _ := fs.Glob(os.DirFS(tree), pattern) // the only possible error is a malformed pattern
		for _, page := range pages {
			for i, m := range codeBlock.FindAllStringSubmatch(string(readFile(t, filepath.Join(tree, page))), -1) {
				blocks[block{page, i}] = listing{m[1], m[2]}
			}
		}
	}
	return blocks
}

// writeSamples writes one program per sample to dir, and returns the commands that run them after tsc. It fails
// the test if the source tree old has a block that m does not account for.
func (m *manual) writeSamples(t *testing.T, old, dir string) (commands [][]string) {
	blocks := readBlocks(t, old)
	for i, s := range m.samples {
		b := block{s.page, s.index}
		l, ok := blocks[b]
		if !ok {
			t.Fatalf("block %d of %s does not exist, or is listed twice", b.index, b.page)
		}
		delete(blocks, b)
		name, text := fmt.Sprint("sample", i), s.before+l.code+s.after
		if l.language == "python" {
			writeFile(t, filepath.Join(dir, name+".py"), []byte(text))
			commands = append(commands, []string{cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3"), "-B", "-u", name + ".py"})
		} else { // imports are hoisted, and noTypes must come first
			writeFile(t, filepath.Join(dir, name+".ts"), fmt.Appendf(nil, "%s\nimport { %s } from './surroundings.js';", text, m.imports))
			commands = append(commands, []string{"node", "dist/" + name + ".js"})
		}
	}
	for b := range blocks {
		if b.page != m.recipes && !slices.Contains(m.redis, b) {
			t.Errorf("block %d of %s is not tested: add it to samples_test.go", b.index, b.page)
		}
	}
	return commands
}

// runSamples compiles the programs in dir and runs them. They run sequentially, because they share object names.
func (m *manual) runSamples(t *testing.T, now, dir string, commands [][]string) {
	typescript := filepath.Join(now, "clients/typescript")
	if out, err := output(t, typescript, "node_modules/.bin/tsc", "--project", dir, "--typeRoots", "node_modules/@types"); err != nil {
		t.Fatalf("%s%v", out, err)
	}
	env := append(os.Environ(), "COORD_ENDPOINTS="+daemons.StartForTest(t, 1).Target(), "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1",
		"COORDD_BINARY="+daemons.BuildForTest(t, daemons.CoorddPackage), "PYTHONPATH="+filepath.Join(now, "clients/python/src"),
		"FAKE_TIMERS="+filepath.Join(typescript, "node_modules/@sinonjs/fake-timers"))
	for i, s := range m.samples {
		t.Run(fmt.Sprint(s.page, ":", s.index), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
			defer cancel()
			cmd := exec.CommandContext(ctx, commands[i][0], commands[i][1:]...)
			cmd.Dir, cmd.Env = dir, env
			out, err := cmd.CombinedOutput()
			if missing := missingFramework.FindSubmatch(out); missing != nil {
				testenv.Missing(t, "this sample needs the Debian package python3-%s", missing[1])
			}
			if err != nil || !regexp.MustCompile(s.prints).Match(out) {
				t.Errorf("the sample exited with %v, and must print %s:\n%s", err, s.prints, out)
			}
		})
	}
}

// runOldRecipes runs the release's own tests of its recipes with the current clients and coordd. TestPage checks
// that the recipes are exactly the blocks of their page.
func runOldRecipes(t *testing.T, old, now string) {
	dir, clients := filepath.Join(old, "examples/recipes/go"), filepath.Join(old, "clients")
	if err := errors.Join(os.RemoveAll(clients), os.Symlink(filepath.Join(now, "clients"), clients)); err != nil {
		t.Fatal(err)
	}
	out, err := output(t, dir, "env", "GOWORK="+useCurrentNode(t, old, now), "TEST_BINARIES="+filepath.Dir(daemons.BuildForTest(t, daemons.CoorddPackage)),
		"sh", "-c", "go test -trimpath -vet=off -ldflags=-s -v -run 'TestPage|TestRecipes/^(python|ts)$' *.go -args -full")
	for _, test := range []string{"TestPage", "TestRecipes/python", "TestRecipes/ts"} {
		if err != nil || !strings.Contains(out, "--- PASS: "+test+" ") {
			t.Fatalf("the release's tests failed, or did not run %s: %v\n%s", test, err, out)
		}
	}
}

// useCurrentNode edits the source tree old so that its tests start the current coordd. It returns the workspace
// in which to run them.
func useCurrentNode(t *testing.T, old, now string) (workspace string) {
	workspace = filepath.Join(old, "go.work")
	if _, err := os.Stat(workspace); errors.Is(err, fs.ErrNotExist) {
		// Without its go.mod, a single-module release gets all Go packages from the current workspace.
		if err := os.Remove(filepath.Join(old, "go.mod")); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(now, "go.work")
	}
	// These tests import internal packages, so they need their own workspace. They must use the coordd in
	// TEST_BINARIES without rebuilding it.
	const file = "test/daemons/testing.go"
	texts, err := overlay.Apply(old, []overlay.Edit{{File: file, Old: "return out, buildTo(ctx, pkg, out)\n", New: "return out, nil\n"}})
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(old, file), []byte(texts[file]))
	return workspace
}
