package compat

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// notAPI matches changes that break no program. The gRPC generator may add methods to its interfaces,
// because only its own types implement them.
var notAPI = regexp.MustCompile(`^\./api/coord/v1\.\w+(Client|Server)\.\w+: added$`)

// renamesInternal reports whether a change only renames types of internal packages. No program
// outside this repository can name these.
func renamesInternal(change string) bool {
	internal := regexp.MustCompile(`coordd\.dev/internal(/\w+)+\.\w+`)
	m := regexp.MustCompile(`: changed from (.*) to (.*)$`).FindStringSubmatch(internal.ReplaceAllString(change, "internal"))
	return m != nil && m[1] == m[2]
}

// publicPackage matches the changes in the packages that users import, and in their subpackages.
var publicPackage = regexp.MustCompile(`^(\./|package coordd\.dev/)(api|client|coordtest)[./:]`)

// breaksPrograms reports whether a change that apidiff calls incompatible can break a user's program.
func breaksPrograms(change string) bool {
	return publicPackage.MatchString(change) && !notAPI.MatchString(change) && !renamesInternal(change)
}

// TestGoAPI compares the exported API of the packages api, client and coordtest.
func TestGoAPI(t *testing.T) {
	needRelease(t)
	old, now := exportAPI(t, releaseSource(t)), exportAPI(t, checkout(t))
	for line := range strings.Lines(run(t, "", buildTool(t, "apidiff"), "-m", "-incompatible", old, now)) {
		if change, ok := strings.CutPrefix(strings.TrimSpace(line), "- "); ok && breaksPrograms(change) {
			t.Errorf("the Go API differs from the release's: %s", change)
		}
	}
}

// exportAPI returns a file that describes the Go API of a source tree.
func exportAPI(t *testing.T, tree string) string {
	file := filepath.Join(t.TempDir(), "api")
	// With -trimpath, the trees share the compiled packages that have not changed.
	run(t, tree, "env", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath", buildTool(t, "apidiff"), "-m", "-w", file, "coordd.dev")
	return file
}

// TestMessages compares the messages and services, as bytes and as JSON.
func TestMessages(t *testing.T) {
	needRelease(t)
	old, now := filepath.Join(releaseSource(t), "api"), filepath.Join(checkout(t), "api")
	if out, err := output(t, now, buildTool(t, "buf"), "breaking", "--against", old); err != nil {
		t.Errorf("the messages are not compatible with the release:\n%s%v", out, err)
	}
}

// TestRoutes compares the paths of the HTTP API.
func TestRoutes(t *testing.T) {
	needRelease(t)
	paths := routes(t, checkout(t))
	for selector, route := range routes(t, releaseSource(t)) {
		if paths[selector] != route {
			t.Errorf("%s had the route %s, and has %q", selector, route, paths[selector])
		}
	}
}

// routes returns the routes in http.yaml by the names of their methods.
func routes(t *testing.T, dir string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "api", "coord", "v1", "http.yaml"))
	testenv.Must(t, err)
	found := map[string]string{}
	for _, m := range regexp.MustCompile(`\{selector: ([\w.]+), (.*)\}`).FindAllStringSubmatch(string(text), -1) {
		found[m[1]] = m[2]
	}
	if n := strings.Count(string(text), "selector:"); n == 0 || n != len(found) {
		t.Fatalf("http.yaml has %d routes, but the test could read %d", n, len(found))
	}
	return found
}

// TestAPIFilters checks which changes count as breaking.
func TestAPIFilters(t *testing.T) {
	for change, breaks := range map[string]bool{
		"./client.Dial: removed": true,
		"./client.Woken: changed from func(coordd.dev/internal/a.B) int to func(coordd.dev/internal/c.D) string": true,
		"./client.Woken: changed from func(coordd.dev/internal/a.B) int to func(coordd.dev/internal/c.D) int":    false,
		"./api/coord/v1.LockServiceClient.Lock: removed":                                                         true,
		"./api/coord/v1.LockServiceClient.Peek: added":                                                           false,
		"./coordtest.Start: removed":                                                                             true,
		"./lock.Woken: removed":                                                                                  false,
		"package coordd.dev/raftstore: removed":                                                                  false,
		"package coordd.dev/client: removed":                                                                     true,
		"package coordd.dev/client/fence: removed":                                                               true,
	} {
		if got := breaksPrograms(change); got != breaks {
			t.Errorf("%s: the test says that this breaks programs: %v, want %v", change, got, breaks)
		}
	}
}

// TestCommands compares the commands and flags of coordctl and coordd, as their help lists them.
func TestCommands(t *testing.T) {
	needRelease(t)
	is := usage{}
	coordd, coordctl := present(t)
	is.read(t, coordd)
	is.read(t, coordctl)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releaseCommit)
	for _, program := range []string{oldCoordd, oldCoordctl} {
		was := usage{}
		was.read(t, program)
		if len(was) < 10 {
			t.Fatalf("the test could read only %d commands and flags of %s", len(was), program)
		}
		for _, name := range slices.Sorted(maps.Keys(was)) {
			if now, ok := is[name]; !ok {
				t.Errorf("%s does not exist now", name)
			} else if now != was[name] {
				t.Errorf("%s was %s, and is %s now", name, was[name], now)
			}
		}
	}
}

// usage has the commands and flags of a program by their full names. A flag says whether it takes
// a value.
type usage map[string]string

var (
	flagLine    = regexp.MustCompile(`^ {2,6}(?:-(\w), )?--([\w-]+)(?:\[=true\|false\])?( \S+)? {2,}`)
	commandLine = regexp.MustCompile(`^ {2}([\w-]+) +\S`)
)

// read asks a binary for the help of a command and of all below it.
func (u usage) read(t *testing.T, binary string, command ...string) {
	t.Helper()
	name := strings.Join(append([]string{binary[strings.LastIndexByte(binary, '/')+1:]}, command...), " ")
	u[name] = "a command"
	section, inUsage := "", false
	for line := range strings.Lines(run(t, "", binary, append(slices.Clone(command), "--help")...)) {
		if heading := strings.TrimSpace(line); !strings.HasPrefix(line, " ") {
			if heading != "" {
				section, inUsage = heading, inUsage || heading == "Usage:"
			}
			continue
		}
		// Behind the usage, the help lists commands below headings of their own.
		commands := inUsage && !slices.Contains([]string{"Usage:", "Aliases:", "Examples:", "Flags:", "Global Flags:"}, section)
		if m := flagLine.FindStringSubmatch(line); m != nil {
			kind := "a switch"
			if m[3] != "" {
				kind = "a flag with a value"
			}
			u[name+" --"+m[2]] = kind
			if m[1] != "" {
				u[name+" -"+m[1]] = "short for --" + m[2]
			}
		} else if m := commandLine.FindStringSubmatch(line); m != nil && commands {
			u.read(t, binary, append(slices.Clone(command), m[1])...)
		}
	}
}
