package app

import (
	"path"
	"regexp"
	"runtime"
	"strings"
)

// ownSite matches coordctl's source paths in -trimpath builds, in the module cache, and in a checkout
// named after the project. Releases up to 0.2.0 keep all their code in cmd/coordctl.
var ownSite = regexp.MustCompile(`cmd/coordctl/|\bcoordd[^/]*/internal/cli/`)

// IsOwnSite reports whether a file:line location is inside coordctl, and therefore not worth showing
// to the user. Matching on internal/cli alone is not enough, because other programs use that directory
// name too.
func IsOwnSite(at string) bool {
	_, file, _, ok := runtime.Caller(0)
	return ownSite.MatchString(at) || ok && strings.HasPrefix(at, path.Dir(path.Dir(file))+"/")
}
