package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

const (
	modulePath  = "coordd.dev"
	releaseFile = "internal/platform/buildinfo/release.txt" // names the latest release
)

// A commit describes the sources.
type commit struct {
	root          string // directory of the repository
	latestRelease string
	hash          string // empty in a source archive
	time          time.Time
	tags          []string // of this commit
	lastTag       string   // the latest version tag before this commit; empty if there is none
	changed       []string // files that differ from the commit
}

// git runs git in a directory and returns the lines of its output.
func git(ctx context.Context, dir string, args ...string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}

// findRoot returns the root of the source tree that contains the working directory.
func findRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; !exists(filepath.Join(dir, releaseFile)); dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return "", errors.New("the working directory is not in coordd's source tree")
		}
	}
	return dir, nil
}

// isCheckout reports whether the tree has its own git repository. An archive may be unpacked inside an unrelated one.
func (c *commit) isCheckout() bool { return exists(filepath.Join(c.root, ".git")) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// readCommit describes the source tree that contains the working directory.
func readCommit(ctx context.Context) (*commit, error) {
	root, err := findRoot()
	if err != nil {
		return nil, fmt.Errorf("find the sources: %w", err)
	}
	text, readErr := os.ReadFile(filepath.Join(root, releaseFile))
	info, statErr := os.Stat(filepath.Join(root, releaseFile))
	if err := cmp.Or(readErr, statErr); err != nil {
		return nil, fmt.Errorf("read the latest release: %w", err)
	}
	c := &commit{root: root, latestRelease: strings.TrimSpace(string(text))}
	if !c.isCheckout() {
		c.time = info.ModTime().UTC().Truncate(time.Second) // git archive gives each file the time of the commit
		return c, nil
	}
	head, err := git(ctx, c.root, "log", "-1", "--format=%H%n%ct")
	if err != nil {
		return nil, err
	}
	seconds, err := strconv.ParseInt(head[1], 10, 64)
	if err != nil {
		return nil, fmt.Errorf("read the time of the commit: %w", err)
	}
	c.hash, c.time = head[0], time.Unix(seconds, 0).UTC()
	if c.tags, err = git(ctx, c.root, "tag", "--points-at", "HEAD"); err != nil {
		return nil, err
	}
	if last, err := git(ctx, c.root, "describe", "--tags", "--abbrev=0", "--match", "v[0-9]*"); err == nil && semver.IsValid(last[0]) {
		c.lastTag = last[0] // git fails if there is no tag
	}
	c.changed, err = git(ctx, c.root, "status", "--porcelain")
	return c, err
}

// releaseVersion returns the version of everything that is built, such as v1.2.0. It is wanted if that
// is not empty, otherwise the tag of the commit, otherwise a pseudo-version.
func (c *commit) releaseVersion(wanted string, dirty bool) (string, error) {
	if len(c.changed) > 0 && !dirty {
		return "", fmt.Errorf("these files differ from the commit, so no version would name what is built:\n  %s\n"+
			"commit them, or mark the version with DIRTY=1 (flag -dirty)", strings.Join(firstOf(c.changed, 10), "\n  "))
	}
	version := cmp.Or(wanted, c.tagged(), c.pseudoVersion())
	if !strings.HasPrefix(version, "v") {
		version = "v" + version
	}
	if len(c.changed) > 0 {
		separator := "-"
		if semver.Prerelease(version) != "" {
			separator = "."
		}
		version += separator + "dirty"
	}
	if err := checkVersion(version); err != nil {
		return "", fmt.Errorf("version %q: %w", cmp.Or(wanted, version), err)
	}
	return version, nil
}

// pseudoVersion returns the version that Go would give the commit if the latest release had a tag. If the commit is
// unknown, it returns the prefix of all such versions, which sorts between them and the release.
func (c *commit) pseudoVersion() string {
	base := slices.MaxFunc([]string{c.latestRelease, c.lastTag}, semver.Compare)
	version := module.PseudoVersion("v0", base, c.time, c.hash[:min(len(c.hash), 12)])
	if c.hash == "" {
		return strings.TrimSuffix(version, semver.Prerelease(version)) + "-0"
	}
	return version
}

// tagged returns the highest version among the tags of the commit, or "".
func (c *commit) tagged() string {
	highest := ""
	for _, t := range c.tags {
		if semver.Canonical(t) == t && semver.Compare(t, highest) > 0 {
			highest = t
		}
	}
	return highest
}

func checkVersion(version string) error {
	if semver.Canonical(version) != version {
		return errors.New("must look like v1.2.0 or v1.2.0-rc.1")
	}
	return module.Check(modulePath, version)
}

// packageVersion returns the version in the form of Debian and RPM. A version before a release begins
// with the number of the release and "~", which both sort before the release itself. Neither allows
// "-" here.
func packageVersion(version string) string {
	number, pre, isPre := strings.Cut(strings.TrimPrefix(version, "v"), "-")
	if !isPre {
		return number
	}
	return number + "~" + strings.ReplaceAll(pre, "-", ".")
}

// npmVersion returns the version in the form of npm, which has the same rules as Go.
func npmVersion(version string) string { return strings.TrimPrefix(version, "v") }

// versionFields splits a version into its number, the phase and count of a pre-release that Python knows, the time and
// commit of a pseudo-version, and the rest.
var versionFields = regexp.MustCompile(`^v([\d.]+)(?:-(alpha|beta|rc)\.?(\d+))?(?:[-.](?:0\.)?(\d{14})-([0-9a-f]{12}))?([-.].*)?$`)

// pythonVersion returns the version in the form of PEP 440. Releases, the pre-releases alpha.N, beta.N and rc.N, and
// the pseudo-versions between them sort as they do for Go. All that PEP 440 has no field for follows a "+".
func pythonVersion(version string) string {
	m := versionFields.FindStringSubmatch(strings.ToLower(version))
	public, phase, count, committed, hash, rest := m[1], m[2], m[3], m[4], m[5], m[6]
	local := strings.FieldsFunc(rest, func(r rune) bool { return r == '-' || r == '.' })
	if phase != "" {
		public += map[string]string{"alpha": "a", "beta": "b", "rc": "rc"}[phase] + count
	}
	switch {
	case committed != "" && phase != "":
		public += ".post0.dev" + committed // without post0 it would come before the pre-release
	case committed != "":
		public += ".dev" + committed
	case phase == "" && rest != "":
		public += ".dev0" // pip must not take it for the release
	}
	if hash != "" {
		local = append([]string{"g" + hash}, local...) // Python would drop the leading zeros of a number
	}
	if len(local) == 0 || phase == "" && hash == "" && rest == "-0" {
		return public
	}
	return public + "+" + strings.Join(local, ".")
}

func firstOf(lines []string, n int) []string {
	if len(lines) <= n {
		return lines
	}
	return append(lines[:n:n], fmt.Sprintf("and %d more", len(lines)-n))
}
