package buildinfo

import (
	_ "embed"
	"fmt"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
)

// Unknown is the initial value of a program's version variable, which the linker or [Version] replaces.
const Unknown = "devel"

// latestRelease is the newest release in the changelog. deploy/packages reads the same file.
//
//go:embed release.txt
var latestRelease string

// linked is the version that the linker sets when building releases and packages:
//
//	go build -ldflags "-X coordd.dev/internal/platform/buildinfo.linked=v1.2.3" ./cmd/...
var linked string //nolint:gochecknoglobals // the linker can set only package-level variables

// Version returns the version set by the linker, falling back to the commit's tag and then to a
// pre-release version that sorts after the latest release. The version ends in "+dirty" if the working
// tree had uncommitted changes.
func Version() string {
	if linked != "" {
		return linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = new(debug.BuildInfo)
	}
	return fromBuild(info, latestRelease)
}

// pseudoVersion matches the time and the commit at the end of a pseudo-version.
var pseudoVersion = regexp.MustCompile(`\d{14}-[0-9a-f]{12}(\+dirty)?$`)

// fromBuild returns the version that Go recorded in info. If the given release has no git tag, it returns
// the version that Go would have recorded if the tag existed.
func fromBuild(info *debug.BuildInfo, release string) string {
	released, recorded := numbers(release), info.Main.Version
	next := fmt.Sprintf("v%d.%d.%d-0", released[0], released[1], released[2]+1)
	if !strings.HasPrefix(recorded, "v") {
		return next + commitSuffix(info.Settings)
	}
	if commit := pseudoVersion.FindString(recorded); commit != "" && slices.Compare(numbers(recorded), released) <= 0 {
		return next + "." + commit
	}
	return recorded
}

// numbers returns the major, minor and patch numbers of a version.
func numbers(version string) []int {
	n := make([]int, 3)
	_, _ = fmt.Sscanf(version, "v%d.%d.%d", &n[0], &n[1], &n[2]) // cannot fail, because Go or the tests have validated the version
	return n
}

// commitSuffix returns the suffix of a pseudo-version, which consists of the commit's time and hash. It returns "" if
// Go did not record the commit.
func commitSuffix(settings []debug.BuildSetting) string {
	var committed, revision, dirty string
	for _, s := range settings {
		switch {
		case s.Key == "vcs.time": // RFC 3339, in UTC
			committed = strings.NewReplacer("-", "", "T", "", ":", "", "Z", "").Replace(s.Value)
		case s.Key == "vcs.revision":
			revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+dirty"
		}
	}
	if revision == "" {
		return ""
	}
	return fmt.Sprintf(".%s-%.12s%s", committed, revision, dirty)
}
