package compat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// releaseOfClients is the first release with clients for Python and TypeScript.
const releaseOfClients = "ca6b221"

// A sample is a code block of that release's manual.
type sample struct {
	page          string
	block         int    // among those in Python, JavaScript and TypeScript, from 0
	before, after string // the code around it
	prints        string // a regular expression
}

const (
	importPython     = "from surroundings import *"
	importLocks      = `import { locks } from "coordd";`
	importTypeScript = `import { computeForAMinute, db, pay, publish, revokeLeader, send, source, train } from "./surroundings.js";`
)

// samples has all blocks that use these clients, except the recipes.
var samples = []sample{
	{"README.md", 0, importPython, "", `paid 42 [1-9]`},
	{"README.md", 1, "", "", `paid 42 [1-9]\d*n`},
	{"clients/python/README.md", 0, "", "", `token is [1-9]`},
	{"clients/typescript/README.md", 0, "", "", `token [1-9]\d*n`},
	{"docs/python.md", 0, "", "", `token is [1-9]`},
	{"docs/python.md", 1, importPython, "", `updated 1`},
	{"docs/python.md", 2, "import pytest", `if __name__ == "__main__": exit(pytest.main(["-p", "coordd.pytest_plugin", __file__]))`, `1 passed`},
	{"docs/typescript.md", 0, "", "", `token [1-9]\d*n`},
	{"docs/typescript.md", 1, importLocks, `console.log("token", hold.token);`, `token [1-9]\d*n`},
	{"docs/typescript.md", 2, importLocks, "", `published 42 [1-9]\d*n`},
	{"docs/typescript.md", 3, importLocks + `await locks.request("orders/42", async (lock) => {`, "});", `updated paid [1-9]`},
	{"docs/typescript.md", 4, `void revokeLeader(); // the end of the sample then reports the loss
		process.on("uncaughtException", (error) => console.log(error.name));`, `console.log("done");`, `trained 0\ndone\nHoldLostError`},
	{"docs/typescript.md", 5, `import { Client } from "coordd";
const client = new Client();
for (const to of ["one", "two", "last"]) await client.queue("mail").put({ to });`, "", `sent one\nsent two\nsent last`},
}

// TestManualOfClients runs the release's Python and TypeScript programs with the present clients and nodes.
func TestManualOfClients(t *testing.T) {
	needHistory(t)
	testenv.Needs(t, "node", "npm", "python3")
	old, now := source(t, releaseOfClients), checkout(t)
	project, typescript := filepath.Join(old, "examples/recipes/typescript"), filepath.Join(now, "clients/typescript")
	run(t, typescript, "npm", "run", "build")
	run(t, project, "mkdir", "-p", "node_modules/coordd")
	run(t, typescript, "cp", "-R", "dist", "package.json", filepath.Join(project, "node_modules/coordd"))

	dir := t.TempDir()
	run(t, project, "cp", "-R", "node_modules", "package.json", "tsconfig.json", filepath.Join(now, "test/compat/samples")+"/.", dir)
	commands := make([][]string, len(samples))
	for i, s := range samples {
		commands[i] = s.write(t, old, dir, fmt.Sprint("sample", i))
	}
	t.Run("recipes", func(t *testing.T) {
		t.Parallel()
		runOldRecipes(t, old, now)
	})
	t.Run("samples", func(t *testing.T) {
		t.Parallel()
		if out, err := output(t, typescript, "node_modules/.bin/tsc", "--project", dir, "--typeRoots", "node_modules/@types"); err != nil {
			t.Fatalf("%s%v", out, err)
		}
		env := append(os.Environ(), "COORD_ENDPOINTS="+daemons.StartForTest(t, 1).Target(), "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1",
			"COORDD_BINARY="+daemons.BuildForTest(t, daemons.CoorddPackage), "PYTHONPATH="+filepath.Join(now, "clients/python/src"))
		for i, s := range samples {
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
			cmd := exec.CommandContext(ctx, commands[i][0], commands[i][1:]...)
			cmd.Dir, cmd.Env = dir, env
			if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(s.prints).Match(out) {
				t.Errorf("block %d of %s ended with %v, and must print %s:\n%s", s.block, s.page, err, s.prints, out)
			}
			cancel()
		}
	})
}

// write makes a program in dir of a sample in the source tree old. It returns the command that runs it after tsc.
func (s sample) write(t *testing.T, old, dir, name string) (command []string) {
	page, err := os.ReadFile(filepath.Join(old, s.page))
	if err != nil {
		t.Fatal(err)
	}
	block := regexp.MustCompile("(?s)\n```(python|js|ts)(\n.*?\n)```").FindAllStringSubmatch(string(page), -1)[s.block]
	file, text := name+".py", s.before+block[2]+s.after
	command = []string{cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3"), "-B", file}
	if block[1] != "python" {
		file, text, command = name+".ts", importTypeScript+text, []string{"node", "dist/" + name + ".js"}
	}
	if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return command
}

// runOldRecipes runs the release's own test of its recipes. Without the release's go.mod, that test gets its node and its
// Go packages from the present workspace.
func runOldRecipes(t *testing.T, old, now string) {
	dir, clients := filepath.Join(old, "examples/recipes/go"), filepath.Join(old, "clients")
	if err := errors.Join(os.Remove(filepath.Join(old, "go.mod")), os.RemoveAll(clients), os.Symlink(filepath.Join(now, "clients"), clients)); err != nil {
		t.Fatal(err)
	}
	out, err := output(t, dir, "env", "GOWORK="+filepath.Join(now, "go.work"), "TEST_BINARIES="+filepath.Dir(daemons.BuildForTest(t, daemons.CoorddPackage)),
		"sh", "-c", "go test -trimpath -vet=off -ldflags=-s -v -run 'TestRecipes/^(python|ts)$' *.go -args -full")
	if err != nil || !strings.Contains(out, "--- PASS: TestRecipes/python ") || !strings.Contains(out, "--- PASS: TestRecipes/ts ") {
		t.Errorf("the recipes have not passed in both languages: %v\n%s", err, out)
	}
}
