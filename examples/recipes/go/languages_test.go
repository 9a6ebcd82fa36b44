package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
)

var full = flag.Bool("full", false, "also check and run the recipes in Python and TypeScript")

const (
	runMain          = "RUN_RECIPE" // if set, the test binary runs a recipe instead of the tests
	python           = "python3"
	pythonClient     = "../../../clients/python"
	typeScriptClient = "../../../clients/typescript"
)

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

var languages = []struct {
	name    string // the language tag of its code blocks
	file    string
	prepare func(*testing.T) (command []string) // checks and compiles the recipes
}{
	{"go", "recipes.go", func(*testing.T) []string { return os.Args[:1] }},
	{"python", "../python/recipes.py", preparePython},
	{"ts", "../typescript/recipes.ts", prepareTypeScript},
}

// Each section in the side-by-side part of the page has a check, and one code block per language. Each
// block must be part of that language's source file.
func TestPage(t *testing.T) {
	sections := markdown.Read(t, "../../../docs/recipes.md").Section(t, "Go, Python and TypeScript side by side").Sections
	if len(sections) == 0 {
		t.Error("the page has no recipes")
	}
	for _, section := range sections {
		if _, ok := checks[section.Title]; !ok {
			t.Errorf("%q has no check", section.Title)
		}
		if len(section.Blocks) != len(languages) {
			t.Errorf("%q has %d code blocks, want one in each language", section.Title, len(section.Blocks))
		}
		for _, l := range languages {
			if code := section.First(t, l.name); !strings.Contains(read(t, l.file)+"\n", "\n\n"+code+"\n") {
				t.Errorf("%s lacks the code of %q:\n%s", l.file, section.Title, code)
			}
		}
	}
}

func preparePython(t *testing.T) []string {
	need(t, "mypy: run `make venv`, and activate bin/venv", python, "-c", "import mypy")
	t.Run("mypy", func(t *testing.T) {
		t.Parallel()
		mustRun(t, "env", "MYPYPATH="+pythonClient+"/src", python, "-m", "mypy", "--strict", "--follow-imports=silent", "--cache-dir="+os.DevNull, "../python")
	})
	return []string{python, "-B", "../python/main.py"}
}

// prepareTypeScript compiles the client and the recipes in a new project.
func prepareTypeScript(t *testing.T) []string {
	modules, err := filepath.Abs(typeScriptClient + "/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	tsc := filepath.Join(modules, ".bin/tsc")
	need(t, "Node.js, and `npm ci` in clients/typescript", "node", tsc, "--version")
	dir := t.TempDir()
	installed := filepath.Join(dir, "node_modules/coordd")
	if err := os.CopyFS(dir, os.DirFS("../typescript")); err != nil {
		t.Fatal(err)
	}
	// The client's own tests type-check it.
	mustRun(t, "node", tsc, "--project", typeScriptClient, "--noCheck", "--outDir", filepath.Join(installed, "dist"))
	mustRun(t, "node", typeScriptClient+"/bundle.mjs", filepath.Join(installed, "dist"))
	mustRun(t, "cp", typeScriptClient+"/package.json", installed)
	mustRun(t, "node", tsc, "--project", dir, "--typeRoots", filepath.Join(modules, "@types"))
	return []string{"node", filepath.Join(dir, "dist/main.js")}
}

// need skips the test without -full. If the command fails, it skips the test too, or fails it in CI.
func need(t *testing.T, what string, command ...string) {
	t.Helper()
	if !*full {
		t.Skip("run the test with -args -full")
	}
	if exec.CommandContext(t.Context(), command[0], command[1:]...).Run() != nil {
		testenv.Missing(t, "this test needs %s", what)
	}
}

func mustRun(t *testing.T, command ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
