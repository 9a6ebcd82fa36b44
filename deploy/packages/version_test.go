package main

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestReleaseVersion(t *testing.T) {
	c := commit{latestRelease: "v0.4.0", hash: "0123456789abcdef0123456789abcdef01234567", time: time.Date(2026, 12, 24, 19, 31, 18, 0, time.UTC)}
	for _, test := range []struct {
		name    string
		change  func(*commit)
		wanted  string
		dirty   bool
		version string // or part of the error
	}{
		{name: "no tags", version: "v0.4.1-0.20261224193118-0123456789ab"},
		{name: "an older tag", change: func(c *commit) { c.lastTag = "v0.3.0" }, version: "v0.4.1-0.20261224193118-0123456789ab"},
		{name: "source archive", change: func(c *commit) { c.hash = "" }, version: "v0.4.1-0"},
		{name: "after a tag", change: func(c *commit) { c.lastTag = "v1.2.3" }, version: "v1.2.4-0.20261224193118-0123456789ab"},
		{name: "tagged", change: func(c *commit) { c.tags = []string{"nightly", "v1.9.0", "v1.10.0", "v1"} }, version: "v1.10.0"},
		{name: "wanted", change: func(c *commit) { c.tags = []string{"v1.9.0"} }, wanted: "v1.3.0-rc.1", version: "v1.3.0-rc.1"},
		{name: "without v", wanted: "1.3.0", version: "v1.3.0"},
		{name: "incomplete", wanted: "1.3", version: "must look like v1.2.0"},
		{name: "a word", wanted: "latest", version: "must look like v1.2.0"},
		{name: "another module", wanted: "v2.0.0", version: "should be v0 or v1"},
		{name: "changed files", change: func(c *commit) { c.changed = []string{" M go.mod"} }, version: "DIRTY=1"},
		{name: "dirty", change: func(c *commit) { c.changed = []string{" M go.mod"} }, dirty: true, version: "v0.4.1-0.20261224193118-0123456789ab.dirty"},
		{name: "dirty release", change: func(c *commit) { c.changed = []string{" M go.mod"} }, wanted: "v1.0.0", dirty: true, version: "v1.0.0-dirty"},
		{name: "not dirty", wanted: "v1.0.0", dirty: true, version: "v1.0.0"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := c
			if test.change != nil {
				test.change(&c)
			}
			got, err := c.releaseVersion(test.wanted, test.dirty)
			if err != nil {
				got = err.Error()
			}
			if got != test.version && (err == nil || !strings.Contains(got, test.version)) {
				t.Errorf("got %q, want %q", got, test.version)
			}
		})
	}
}

// Versions sort for dpkg and rpm as they do for Go.
func TestPackageVersionsSort(t *testing.T) {
	versions := []string{
		"v0.0.0-20261224193118-ffffffffffff", "v0.0.0-20261224193119-000000000000", "v0.1.0-rc.1", "v0.1.0-rc.2", "v0.1.0-rc.10", "v0.1.0",
		"v0.1.1-0", "v0.1.1-0.20261225000000-ffffffffffff", "v0.1.1", "v0.2.0", "v0.10.0",
	}
	for i, v := range versions[1:] {
		older, newer := packageVersion(versions[i]), packageVersion(v)
		if _, err := exec.LookPath("dpkg"); err != nil {
			need(t, "dpkg")
		}
		if err := exec.Command("dpkg", "--compare-versions", older, "lt", newer).Run(); err != nil {
			t.Errorf("dpkg does not take %s for newer than %s", newer, older)
		}
		if _, err := exec.LookPath("rpm"); err != nil {
			need(t, "rpm")
		}
		out, err := exec.Command("rpm", "--eval", "%{lua: print(rpm.vercmp('"+older+"', '"+newer+"'))}").CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != "-1" {
			t.Errorf("rpm does not take %s for newer than %s: %s", newer, older, out)
		}
	}
}
