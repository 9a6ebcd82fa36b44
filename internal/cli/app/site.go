package app

import (
	"path"
	"regexp"
	"runtime"
	"strings"
)

// ownSite matches the files of coordctl in builds with -trimpath, in the module cache, and in a checkout
// that is named after the project. Releases up to 0.2.0 have all their code in cmd/coordctl.
var ownSite = regexp.MustCompile(`cmd/coordctl/|\bcoordd[^/]*/internal/cli/`)

// IsOwnSite reports whether a file:line belongs to coordctl itself, so that naming it would not help the
// user. Other programs may have a directory internal/cli too.
func IsOwnSite(at string) bool {
	_, file, _, ok := runtime.Caller(0)
	return ownSite.MatchString(at) || ok && strings.HasPrefix(at, path.Dir(path.Dir(file))+"/")
}
