package app

import (
	"path"
	"regexp"
	"runtime"
	"strings"
)

// ownSite matches the paths of coordctl's own source files. These paths depend on how the binary was
// built: with -trimpath, from the module cache, or in a directory whose name starts with coordd.
var ownSite = regexp.MustCompile(`\bcoordd[^/]*/internal/cli/`)

// IsOwnSite reports whether a file:line location is in coordctl's own source code. Clients record
// where they acquired a lock, but a location inside coordctl is of no use to the user. IsOwnSite
// cannot simply look for "internal/cli" in the path, because other programs use that directory name
// too.
func IsOwnSite(at string) bool {
	_, file, _, ok := runtime.Caller(0)
	return ownSite.MatchString(at) || ok && strings.HasPrefix(at, path.Dir(path.Dir(file))+"/")
}
