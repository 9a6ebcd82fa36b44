package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// python is the one that the Debian packages of mypy, pytest and flit belong to.
const python = "/usr/bin/python3"

// People install the wheel and the package for npm in an empty directory, as docs/install.md says. The first
// programs of docs/python.md and docs/typescript.md then take a lock.
func TestInstallClients(t *testing.T) {
	if !*full {
		t.Skip("builds and installs the clients; run make test-packages")
	}
	if exec.Command(python, "-c", "import ensurepip, flit_core, mypy, pip, pytest").Run() != nil {
		need(t, "the Debian packages flit, mypy, python3-pip, python3-pytest and python3-venv")
	}
	if _, err := exec.LookPath("npm"); err != nil {
		need(t, "Node.js and npm")
	}
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	programs, dist := t.TempDir(), t.TempDir()
	environ := []string{
		"COORD_ENDPOINTS=" + startNode(t, checkout, programs), "PATH=" + programs + ":/usr/bin:" + os.Getenv("PATH"), "PYTHONPATH=",
	}
	command(t, ".", nil, "go", "build", "-ldflags=-s", "-o", programs, "../packages")
	build := filepath.Join(programs, "packages") + " -dirty -version v1.2.0-rc.1 -only wheel,npm -out "
	pythonVersion, npmVersion := "1.2.0rc1", "1.2.0-rc.1"
	if strings.Contains(shell(t, ".", nil, build+dist), "v1.2.0-rc.1.dirty") {
		pythonVersion, npmVersion = pythonVersion+"+dirty", npmVersion+".dirty"
	}
	t.Run("typescript", func(t *testing.T) {
		t.Parallel()
		useNPM(t, withCopy(t, dist, "coordd-"+npmVersion+".tgz"), environ, npmVersion)
	})
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		useWheel(t, withCopy(t, dist, "coordd-"+pythonVersion+"-py3-none-any.whl"), environ, pythonVersion)
	})
	t.Run("python from the checkout", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		command(t, dir, nil, python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", ".", checkout+"/clients/python")
		wantLastLine(t, command(t, dir, nil, python, "-c", "import coordd; print(coordd.__version__)"), "0.0.0")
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

func useWheel(t *testing.T, dir string, environ []string, version string) {
	shell(t, dir, environ, block(t, "docs/install.md", "python3 -m venv"))
	const installed = ".venv/bin/python"
	const describe = `import coordd, importlib.metadata as m
d = m.metadata("coordd")
print(coordd.__version__, d["Requires-Python"], m.requires("coordd"), "import coordd" in d.get_payload())`
	wantLastLine(t, command(t, dir, environ, installed, "-c", describe), version+" >=3.9 None True")

	write(t, dir, "first.py", firstProgram(t, "docs/python.md", "python"))
	wantToken(t, command(t, dir, environ, installed, "first.py"))

	write(t, dir, "typed.py", read(t, "testdata/typed.py"))
	command(t, dir, environ, python, "-m", "mypy", "--strict", "--python-executable", installed, "first.py", "typed.py")
	wantToken(t, command(t, dir, environ, installed, "typed.py"))

	// The fixture must start a node of its own. pytest comes from the system, because there may be no package index.
	write(t, dir, "test_fixture.py", read(t, "testdata/fixture.py"))
	shell(t, dir, environ, "unset COORD_ENDPOINTS; PYTHONPATH=$(echo .venv/lib/python3*/site-packages) "+python+" -m pytest")
}

func useNPM(t *testing.T, dir string, environ []string, version string) {
	// Without node_modules, npm would use any project that it finds above the directory.
	shell(t, dir, environ, "mkdir node_modules\n"+block(t, "docs/install.md", "npm install"))
	wantLastLine(t, shell(t, dir, environ, `node -p 'require("./node_modules/coordd/package.json").version'`), version)
	wantLastLine(t, shell(t, dir, environ, "echo node_modules/*"), "node_modules/coordd")

	write(t, dir, "first.mjs", firstProgram(t, "docs/typescript.md", "js|ts"))
	wantToken(t, command(t, dir, environ, "node", "first.mjs"))

	tools := withCopy(t, "../../clients/typescript", "package.json", "package-lock.json")
	command(t, tools, nil, "npm", "ci", "--prefer-offline", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund")
	write(t, dir, "typed.mts", read(t, "testdata/typed.mts"))
	command(t, dir, nil, tools+"/node_modules/.bin/tsc", "--strict", "--target", "es2022", "--module", "nodenext",
		"--typeRoots", tools+"/node_modules/@types", "typed.mts")
	wantToken(t, command(t, dir, environ, "node", "typed.mjs"))
}

// firstProgram returns the first code block of a page in a language, which is a regular expression.
func firstProgram(t *testing.T, page, language string) string {
	t.Helper()
	m := regexp.MustCompile("(?s)\n```(?:" + language + ")\n(.*?\n)```").FindStringSubmatch(read(t, "../../"+page))
	if m == nil {
		t.Fatalf("%s has no code block in %s", page, language)
	}
	return m[1]
}

// wantToken checks that a program has printed a fencing token.
func wantToken(t *testing.T, out string) {
	t.Helper()
	if !regexp.MustCompile(`\b[1-9]\d*n?\b`).MatchString(out) {
		t.Errorf("the program printed no token:\n%s", out)
	}
}

func wantLastLine(t *testing.T, out, want string) {
	t.Helper()
	if !strings.HasSuffix("\n"+out, "\n"+want+"\n") {
		t.Errorf("got %q, want %q", out, want)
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

func shell(t *testing.T, dir string, environ []string, script string) string {
	t.Helper()
	return command(t, dir, environ, "bash", "-euc", script)
}

func read(t *testing.T, file string) string {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func write(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
