package main

import (
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/mod/semver"
)

// clientVersions is in ascending order.
var clientVersions = []struct{ build, python, npm string }{
	{"v0.0.0-20261224193118-012345678901", "0.0.0.dev20261224193118+g012345678901", "0.0.0-20261224193118-012345678901"},
	{"v0.0.0-20261224193119-0123456789ab.dirty", "0.0.0.dev20261224193119+g0123456789ab.dirty", "0.0.0-20261224193119-0123456789ab.dirty"},
	{"v1.0.0-dirty", "1.0.0.dev0+dirty", "1.0.0-dirty"},
	{"v1.0.0", "1.0.0", "1.0.0"},
	{"v1.0.1-0", "1.0.1.dev0", "1.0.1-0"},
	{"v1.0.1-0.20261225000000-0123456789ab", "1.0.1.dev20261225000000+g0123456789ab", "1.0.1-0.20261225000000-0123456789ab"},
	{"v1.0.1-alpha.1", "1.0.1a1", "1.0.1-alpha.1"},
	{"v1.0.1-beta2", "1.0.1b2", "1.0.1-beta2"},
	{"v1.0.1-rc.1", "1.0.1rc1", "1.0.1-rc.1"},
	{"v1.0.1-rc.1.0.20261226000000-0123456789ab", "1.0.1rc1.post0.dev20261226000000+g0123456789ab", "1.0.1-rc.1.0.20261226000000-0123456789ab"},
	{"v1.0.1-rc.2", "1.0.1rc2", "1.0.1-rc.2"},
	{"v1.0.1-rc.2.dirty", "1.0.1rc2+dirty", "1.0.1-rc.2.dirty"},
	{"v1.0.1-rc.10", "1.0.1rc10", "1.0.1-rc.10"},
	{"v1.0.1", "1.0.1", "1.0.1"},
	{"v1.2.0-Nightly--build.7", "1.2.0.dev0+nightly.build.7", "1.2.0-Nightly--build.7"},
	{"v1.3.0-rc.1x", "1.3.0.dev0+rc.1x", "1.3.0-rc.1x"},
	{"v1.10.0", "1.10.0", "1.10.0"},
}

func TestClientVersions(t *testing.T) {
	previous := ""
	for _, v := range clientVersions {
		if err := checkVersion(v.build); err != nil || semver.Compare(previous, v.build) >= 0 {
			t.Errorf("%s is no version after %s: %v", v.build, previous, err)
		}
		if python, npm := pythonVersion(v.build), npmVersion(v.build); python != v.python || npm != v.npm {
			t.Errorf("%s is %s for Python and %s for npm, want %s and %s", v.build, python, npm, v.python, v.npm)
		}
		previous = v.build
	}
}

// Python leaves the versions as they are, and sorts them as Go does.
func TestPythonVersionsSort(t *testing.T) {
	const python = "python3"
	if exec.Command(python, "-c", "import packaging").Run() != nil {
		need(t, "the Python package packaging: run make venv, and activate bin/venv")
	}
	var versions []string
	for _, v := range clientVersions {
		versions = append(versions, pythonVersion(v.build))
	}
	const sort = "import sys; from packaging.version import Version; print(*sorted(map(Version, reversed(sys.argv[1:]))))"
	out, err := exec.Command(python, append([]string{"-c", sort}, versions...)...).CombinedOutput()
	if want := strings.Join(versions, " ") + "\n"; err != nil || string(out) != want {
		t.Errorf("Python sorts them as\n%s%v, want\n%s", out, err, want)
	}
}
