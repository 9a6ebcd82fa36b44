package app

import (
	"path"
	"regexp"
	"runtime"
	"strings"
)

// ownSite matches the paths of coordctl's source files. It recognizes paths from -trimpath builds,
// from the module cache, and from a checkout named after the project. In releases up to 0.2.0, all of
// these files are in cmd/coordctl.
var ownSite = regexp.MustCompile(`cmd/coordctl/|\bcoordd[^/]*/internal/cli/`)

// IsOwnSite reports whether a file:line location is inside coordctl, and therefore not worth showing
// to the user. Matching on internal/cli alone is not enough, because other programs use that directory
// name too.
func IsOwnSite(at string) bool {
	_, file, _, ok := runtime.Caller(0)
	return ownSite.MatchString(at) || ok && strings.HasPrefix(at, path.Dir(path.Dir(file))+"/")
}
