package compat

import (
	"context"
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

// A program is a sample with its code.
type program struct {
	name, text, prints string
	python             bool
}

var missingFramework = regexp.MustCompile(`No module named '(django|fastapi|celery)'`)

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

// readPrograms returns one program per sample. It fails the test if samples_test.go does not account for a block.
func readPrograms(t *testing.T, tree string) (programs []program) {
	pages, listed := readBlocks(t, tree), map[block]bool{}
	for _, s := range samples {
		if s.index >= len(pages[s.page]) || listed[block{s.page, s.index}] {
			t.Fatalf("block %d of %s does not exist, or is listed twice", s.index, s.page)
		}
		listed[block{s.page, s.index}] = true
		b := pages[s.page][s.index]
		p := program{fmt.Sprint(s.page, ":", s.index), s.before + "\n" + b.Code + s.after, s.prints, b.Language == "python"}
		if !p.python { // imports are hoisted, and noTypes must come first
			p.text += "\n" + importTypeScript
		}
		programs = append(programs, p)
	}
	for page, blocks := range pages {
		for i := range blocks {
			if !listed[block{page, i}] && page != recipesPage && page != redisPage {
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
		return []string{"python3", "-B", "-u", name + ".py"}
	}
	writeFile(t, filepath.Join(dir, name+".ts"), []byte(p.text))
	return []string{"node", "dist/" + name + ".js"}
}

// installTypeScript installs the current client in a project.
func installTypeScript(t *testing.T, project string) {
	dir := filepath.Join(project, "node_modules/coordd")
	testenv.Must(t, os.MkdirAll(dir, 0o700))
	run(t, buildTypeScript(t), "cp", "-R", "dist", "package.json", dir)
}

// TestSamples runs the Python and TypeScript samples in the previous release's manual with the current clients and
// nodes. They run sequentially, because they share object names.
func TestSamples(t *testing.T) {
	needRelease(t)
	testenv.Needs(t, "node", "npm", "python3")
	old, now, dir := releaseSource(t), checkout(t), t.TempDir()
	programs := readPrograms(t, old)
	installTypeScript(t, dir)
	run(t, filepath.Join(old, "examples/recipes/typescript"),
		"cp", "-R", "package.json", "tsconfig.json", filepath.Join(now, "test/compat/samples")+"/.", dir)
	var commands [][]string
	for i, p := range programs {
		commands = append(commands, p.write(t, dir, fmt.Sprint("sample", i)))
	}
	typescript := filepath.Join(now, "clients/typescript")
	if out, err := output(t, typescript, "node_modules/.bin/tsc", "--project", dir, "--types", "node", "--typeRoots", "node_modules/@types"); err != nil {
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
				testenv.Missing(t, "this sample needs %s: run make venv, and activate bin/venv", missing[1])
			}
			if err != nil || !regexp.MustCompile(p.prints).Match(out) {
				t.Errorf("the sample exited with %v, and must print %s:\n%s", err, p.prints, out)
			}
		})
	}
}

// TestRecipes runs the previous release's own tests of its recipes with the current clients and coordd. Its TestPage
// checks that the recipes are exactly the blocks of their page.
func TestRecipes(t *testing.T) {
	needRelease(t)
	testenv.Needs(t, "node", "npm", "python3")
	old, now := writeRelease(t, t.TempDir()), checkout(t)
	useCurrentPrograms(t, old)
	installTypeScript(t, filepath.Join(old, "examples/recipes/typescript"))
	dir, clients := filepath.Join(old, "examples/recipes/go"), filepath.Join(old, "clients")
	testenv.Must(t, os.RemoveAll(clients), os.Symlink(filepath.Join(now, "clients"), clients))
	out, err := output(t, dir, "env", "GOWORK="+filepath.Join(old, "go.work"), "TEST_BINARIES="+filepath.Dir(daemons.BuildForTest(t, daemons.CoorddPackage)),
		"sh", "-c", "go test -trimpath -vet=off -ldflags=-s -v -run 'TestPage|TestRecipes/^(python|ts)$' *.go -args -full")
	for _, test := range []string{"TestPage", "TestRecipes/python", "TestRecipes/ts"} {
		if err != nil || !strings.Contains(out, "--- PASS: "+test+" ") {
			t.Fatalf("the release's tests failed, or did not run %s: %v\n%s", test, err, out)
		}
	}
}

// useCurrentPrograms edits the source tree old so that its tests use the coordd in TEST_BINARIES without rebuilding it,
// and the interpreter, linter and compiler of the current clients.
func useCurrentPrograms(t *testing.T, old string) {
	const recipes = "examples/recipes/go/languages_test.go"
	texts, err := overlay.Apply(old, []overlay.Edit{
		{File: "test/daemons/testing.go", Old: "return out, buildTo(ctx, pkg, out)\n", New: "return out, nil\n"},
		{File: recipes, Old: `"/usr/bin/python3"`, New: `"python3"`},
		{File: recipes, Old: `"import mypy, flake8"`, New: `"import mypy"`},
		{File: recipes, Old: `"flake8", "--max-line-length=120", "--per-file-ignores=recipes.py:D103"`, New: `"ruff", "check", "--select=E,F,W", "--line-length=120"`},
		{File: recipes, Old: `"typescript/bin/tsc"`, New: `".bin/tsc"`},
		{File: recipes, Old: `"--typeRoots"`, New: `"--types", "node", "--typeRoots"`},
	})
	testenv.Must(t, err)
	for file, text := range texts {
		writeFile(t, filepath.Join(old, file), []byte(text))
	}
}
