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
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

// A manual accounts for every Python, JavaScript and TypeScript block in the documentation of a release.
type manual struct {
	recipes      string  // the page whose blocks the release's own test runs
	redis        []block // not run, because they use Redis libraries instead of the clients
	surroundings string  // the directory in samples that defines what the samples omit
	imports      string  // the names that TypeScript samples import from surroundings.ts
	samples      []sample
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

// A program is a sample with its code. Releases that have the same program share one run of it.
type program struct {
	python                     bool
	text, prints, surroundings string
}

// A namedProgram is a program with the name of its subtest.
type namedProgram struct {
	program
	name string
}

var missingFramework = regexp.MustCompile(`No module named '(django|fastapi|celery)'`)

// TestManualOfClients runs the Python and TypeScript programs of each release with the current clients and nodes.
// It does not repeat a sample or a set of recipes that an earlier release in the same run has too.
func TestManualOfClients(t *testing.T) {
	tested := needReleases(t, releases[1:]...)
	testenv.Needs(t, "node", "npm", "python3")
	seenPrograms, seenRecipes := map[program]bool{}, map[string]bool{}
	for _, r := range tested {
		pages := readBlocks(t, source(t, r.commit))
		programs := slices.DeleteFunc(r.manual.programs(t, pages), func(p namedProgram) bool { return !addNew(seenPrograms, p.program) })
		t.Run(r.name+"/samples", func(t *testing.T) {
			t.Parallel()
			runSamples(t, r, programs)
		})
		var recipes strings.Builder
		for _, b := range pages[r.manual.recipes] {
			recipes.WriteString(b.Code)
		}
		if addNew(seenRecipes, recipes.String()) {
			t.Run(r.name+"/recipes", func(t *testing.T) {
				t.Parallel()
				runOldRecipes(t, writeSource(t, r.commit, t.TempDir()), checkout(t))
			})
		}
	}
}

// addNew adds a key to a set, and reports whether it was missing.
func addNew[K comparable](set map[K]bool, key K) bool {
	had := set[key]
	set[key] = true
	return !had
}

// readBlocks returns the blocks in the documentation of a source tree, by page.
func readBlocks(t *testing.T, tree string) map[string][]markdown.Block {
	blocks := map[string][]markdown.Block{}
	for _, pattern := range []string{"README.md", "docs/*.md", "clients/*/README.md"} {
		pages, _ := fs.Glob(os.DirFS(tree), pattern) // the only possible error is a malformed pattern
		for _, page := range pages {
			blocks[page] = slices.DeleteFunc(markdown.Read(t, filepath.Join(tree, page)).Blocks, func(b markdown.Block) bool {
				return !slices.Contains([]string{"python", "js", "javascript", "ts", "typescript"}, b.Language)
			})
		}
	}
	return blocks
}

// programs returns one program per sample. It fails the test if the pages have a block that m does not account for.
func (m *manual) programs(t *testing.T, pages map[string][]markdown.Block) (programs []namedProgram) {
	listed := map[block]bool{}
	for _, s := range m.samples {
		if s.index >= len(pages[s.page]) || !addNew(listed, block{s.page, s.index}) {
			t.Fatalf("block %d of %s does not exist, or is listed twice", s.index, s.page)
		}
		b := pages[s.page][s.index]
		p := program{b.Language == "python", s.before + "\n" + b.Code + s.after, s.prints, m.surroundings}
		if !p.python { // imports are hoisted, and noTypes must come first
			p.text += "\nimport { " + m.imports + " } from './surroundings.js';"
		}
		programs = append(programs, namedProgram{p, fmt.Sprint(s.page, ":", s.index)})
	}
	for page, blocks := range pages {
		for i := range blocks {
			if b := (block{page, i}); !listed[b] && page != m.recipes && !slices.Contains(m.redis, b) {
				t.Errorf("block %d of %s is not tested: add it to samples_test.go", i, page)
			}
		}
	}
	return programs
}

// write writes the program to dir, and returns the command that runs it after tsc.
func (p program) write(t *testing.T, dir, name string) []string {
	if p.python {
		writeFile(t, filepath.Join(dir, name+".py"), []byte(p.text))
		return []string{cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3"), "-B", "-u", name + ".py"}
	}
	writeFile(t, filepath.Join(dir, name+".ts"), []byte(p.text))
	return []string{"node", "dist/" + name + ".js"}
}

// installTypeScript installs the current client in a project.
func installTypeScript(t *testing.T, project string) {
	dir := filepath.Join(project, "node_modules/coordd")
	testenv.Must(t, os.MkdirAll(dir, 0o700))
	run(t, buildTypeScript(t, checkout(t)), "cp", "-R", "dist", "package.json", dir)
}

// runSamples compiles the programs and runs them. They run sequentially, because they share object names.
func runSamples(t *testing.T, r release, programs []namedProgram) {
	now, dir := checkout(t), t.TempDir()
	installTypeScript(t, dir)
	run(t, filepath.Join(source(t, r.commit), "examples/recipes/typescript"),
		"cp", "-R", "package.json", "tsconfig.json", filepath.Join(now, "test/compat/samples", r.manual.surroundings)+"/.", dir)
	var commands [][]string
	for i, p := range programs {
		commands = append(commands, p.write(t, dir, fmt.Sprint("sample", i)))
	}
	typescript := filepath.Join(now, "clients/typescript")
	if out, err := output(t, typescript, "node_modules/.bin/tsc", "--project", dir, "--typeRoots", "node_modules/@types"); err != nil {
		t.Fatalf("%s%v", out, err)
	}
	env := append(os.Environ(), "COORD_ENDPOINTS="+daemons.StartForTest(t, 1).Target(), "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1",
		"COORDD_BINARY="+daemons.BuildForTest(t, daemons.CoorddPackage), "PYTHONPATH="+filepath.Join(now, "clients/python/src"),
		"FAKE_TIMERS="+filepath.Join(typescript, "node_modules/@sinonjs/fake-timers"))
	for i, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
			defer cancel()
			cmd := exec.CommandContext(ctx, commands[i][0], commands[i][1:]...)
			cmd.Dir, cmd.Env = dir, env
			out, err := cmd.CombinedOutput()
			if missing := missingFramework.FindSubmatch(out); missing != nil {
				testenv.Missing(t, "this sample needs the Debian package python3-%s", missing[1])
			}
			if err != nil || !regexp.MustCompile(p.prints).Match(out) {
				t.Errorf("the sample exited with %v, and must print %s:\n%s", err, p.prints, out)
			}
		})
	}
}

// runOldRecipes runs the release's own tests of its recipes with the current clients and coordd. TestPage checks
// that the recipes are exactly the blocks of their page.
func runOldRecipes(t *testing.T, old, now string) {
	installTypeScript(t, filepath.Join(old, "examples/recipes/typescript"))
	dir, clients := filepath.Join(old, "examples/recipes/go"), filepath.Join(old, "clients")
	testenv.Must(t, os.RemoveAll(clients), os.Symlink(filepath.Join(now, "clients"), clients))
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
		testenv.Must(t, os.Remove(filepath.Join(old, "go.mod")))
		return filepath.Join(now, "go.work")
	}
	// These tests import internal packages, so they need their own workspace. They must use the coordd in
	// TEST_BINARIES without rebuilding it.
	const file = "test/daemons/testing.go"
	texts, err := overlay.Apply(old, []overlay.Edit{{File: file, Old: "return out, buildTo(ctx, pkg, out)\n", New: "return out, nil\n"}})
	testenv.Must(t, err)
	writeFile(t, filepath.Join(old, file), []byte(texts[file]))
	return workspace
}
