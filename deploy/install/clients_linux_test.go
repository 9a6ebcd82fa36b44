package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv/markdown"
)

// python has the packages of test/requirements.txt, because make puts bin/venv first in PATH.
const python = "python3"

// People install the clients in an empty directory, as docs/install.md says. The first
// programs of docs/python.md and docs/typescript.md then take a lock.
func TestInstallClients(t *testing.T) {
	t.Parallel()
	needFull(t)
	if exec.Command(python, "-c", "import ensurepip, flit_core, mypy, pip, pytest").Run() != nil {
		need(t, "flit_core, mypy and pytest: run make venv, and activate bin/venv")
	}
	if _, err := exec.LookPath("npm"); err != nil {
		need(t, "Node.js and npm")
	}
	dist, git := t.TempDir(), gitServer(t)
	environ := []string{startNode(t, programs(t)), "PATH=" + programs(t) + ":" + os.Getenv("PATH"), "PYTHONPATH="}
	build := packagesCommand(t) + "-version v1.2.0-rc.1 -only wheel,npm -out "
	pythonVersion, npmVersion := "1.2.0rc1", "1.2.0-rc.1"
	if strings.Contains(shell(t, ".", nil, build+dist), "v1.2.0-rc.1.dirty") {
		pythonVersion, npmVersion = pythonVersion+"+dirty", npmVersion+".dirty"
	}
	t.Run("typescript", func(t *testing.T) {
		t.Parallel()
		useNPM(t, withCopy(t, dist, "coordd-"+npmVersion+".tgz"), environ, npmVersion)
	})
	t.Run("typescript from a clone", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		shell(t, checkout(t), nil, "git ls-files clients/typescript | xargs cp --parents -t "+dir)
		shell(t, dir, []string{"npm_config_prefer_offline=true", "npm_config_audit=false"}, block(t, "cd clients/typescript"))
		shell(t, dir, environ, "mv clients/typescript/*.tgz . && mkdir node_modules\n"+block(t, "npm install"))
		command(t, dir, environ, "node", "--eval", `require("coordd")`)
	})
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		useWheel(t, withCopy(t, dist, "coordd-"+pythonVersion+"-py3-none-any.whl"), environ, pythonVersion)
	})
	t.Run("python from the checkout", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		command(t, dir, nil, python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", ".", checkout(t)+"/clients/python")
		wantLastLine(t, command(t, dir, nil, python, "-c", "import coordd; print(coordd.__version__)"), sourceVersion(t))
	})
	t.Run("python from git", func(t *testing.T) {
		t.Parallel()
		useGit(t, slices.Concat(environ, git))
	})
	t.Run("same files again", func(t *testing.T) {
		t.Parallel()
		again := t.TempDir()
		shell(t, ".", []string{"TZ=Asia/Tokyo"}, "umask 077; "+build+again)
		if sums := shell(t, again, nil, "sha256sum --check "+dist+"/SHA256SUMS"); strings.Count(sums, ": OK\n") != 2 {
			t.Errorf("the checksums are not those of two files:\n%s", sums)
		}
	})
}

// sourceVersion returns the version in the sources of the Python client.
func sourceVersion(t *testing.T) string {
	return regexp.MustCompile(`\nversion = "(.*)"`).FindStringSubmatch(read(t, checkout(t)+"/clients/python/pyproject.toml"))[1]
}

// useGit installs the Python client from the URL of the repository. pip builds it with the flit_core that
// pyproject.toml asks for, which it gets from a directory instead of an index.
func useGit(t *testing.T, environ []string) {
	dir, wheels := t.TempDir(), withCopy(t, "testdata", "flit_wheel.py")
	command(t, wheels, nil, python, "flit_wheel.py")
	environ = append(environ, "PIP_NO_INDEX=1", "PIP_FIND_LINKS="+wheels, "PIP_NO_CACHE_DIR=1")
	lines := block(t, "python3 -m venv")
	shell(t, dir, environ, lines)
	write(t, dir, "first.py", markdown.Read(t, "../../docs/python.md").First(t, "python"))
	wantToken(t, command(t, dir, environ, ".venv/bin/python", "first.py"))

	_, install, _ := strings.Cut(lines, "\n")
	upgrade := strings.NewReplacer("pip install", "pip install --force-reinstall", ".git#", ".git@example#").Replace(install)
	shell(t, dir, environ, upgrade)
	wantLastLine(t, shell(t, dir, environ, `grep -o '"requested_revision": "[^"]*"' .venv/lib/*/site-packages/coordd-`+sourceVersion(t)+`.dist-info/direct_url.json`),
		`"requested_revision": "example"`)
}

func useWheel(t *testing.T, dir string, environ []string, version string) {
	venv, _, _ := strings.Cut(block(t, "python3 -m venv"), "\n")
	shell(t, dir, environ, venv+"\n"+block(t, ".venv/bin/pip install --no-index"))
	const installed = ".venv/bin/python"
	const describe = `import coordd, importlib.metadata as m
d = m.metadata("coordd")
print(coordd.__version__, d["Requires-Python"], m.requires("coordd"), "import coordd" in d["Description"])`
	wantLastLine(t, command(t, dir, environ, installed, "-c", describe), version+" >=3.15 None True")

	write(t, dir, "first.py", markdown.Read(t, "../../docs/python.md").First(t, "python"))
	wantToken(t, command(t, dir, environ, installed, "first.py"))

	write(t, dir, "typed.py", read(t, "testdata/typed.py"))
	command(t, dir, environ, python, "-m", "mypy", "--strict", "--python-executable", installed, "first.py", "typed.py")
	wantToken(t, command(t, dir, environ, installed, "typed.py"))

	// The fixture must start a node of its own. pytest comes from bin/venv, because there may be no package index.
	write(t, dir, "test_fixture.py", read(t, "testdata/fixture.py"))
	shell(t, dir, environ, "unset COORD_ENDPOINTS; PYTHONPATH=$(echo .venv/lib/python3*/site-packages) "+python+" -m pytest")
}

func useNPM(t *testing.T, dir string, environ []string, version string) {
	// Without node_modules, npm would use any project that it finds above the directory.
	shell(t, dir, environ, "mkdir node_modules\n"+block(t, "npm install"))
	wantLastLine(t, shell(t, dir, environ, `node -p 'require("./node_modules/coordd/package.json").version'`), version)
	wantLastLine(t, shell(t, dir, environ, "echo node_modules/*"), "node_modules/coordd")

	write(t, dir, "first.mjs", markdown.Read(t, "../../docs/typescript.md").First(t, "js", "ts"))
	wantToken(t, command(t, dir, environ, "node", "first.mjs"))

	tools := checkout(t) + "/clients/typescript" // make test-packages installs its node_modules
	write(t, dir, "typed.mts", read(t, "testdata/typed.mts"))
	command(t, dir, nil, tools+"/node_modules/.bin/tsc", "--strict", "--target", "es2025", "--module", "nodenext",
		"--types", "node", "--typeRoots", tools+"/node_modules/@types", "typed.mts")
	wantToken(t, command(t, dir, environ, "node", "typed.mjs"))
}

// wantToken checks that a program has printed a fencing token.
func wantToken(t *testing.T, out string) {
	t.Helper()
	if !regexp.MustCompile(`\b[1-9]\d*n?\b`).MatchString(out) {
		t.Errorf("the program printed no token:\n%s", out)
	}
}

// withCopy returns a new directory that has only the named files of another one.
func withCopy(t *testing.T, from string, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		write(t, dir, name, read(t, filepath.Join(from, name)))
	}
	return dir
}
