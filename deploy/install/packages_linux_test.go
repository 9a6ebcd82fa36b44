package install

import (
	"path/filepath"
	"runtime"
	"testing"
)

// build returns the packages of a version that match a pattern, such as *.deb. It builds each version
// only once.
func build(t *testing.T, version, pattern string) string {
	t.Helper()
	needFull(t)
	dir := once(t, version, func(dir string) {
		shell(t, ".", nil, packagesCommand(t)+"-only deb,rpm,tarball,image -platforms linux/"+runtime.GOARCH+" -version "+version+" -out "+dir)
	})
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s has %d files %s: %v", dir, len(found), pattern, err)
	}
	return found[0]
}
