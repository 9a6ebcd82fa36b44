package install

import (
	"path/filepath"
	"runtime"
	"testing"
)

// build returns the packages of a version that match a pattern, such as *.deb. It builds each version
// only once. Versions after v1.0.0 serve only to test upgrades with a package manager.
func build(t *testing.T, version, pattern string) string {
	t.Helper()
	needFull(t)
	kinds := "deb,rpm"
	if version == "v1.0.0" {
		kinds += ",tarball,image"
	}
	dir := once(t, version, func(dir string) {
		shell(t, ".", nil, packagesCommand(t)+"-only "+kinds+" -platforms linux/"+runtime.GOARCH+" -version "+version+" -out "+dir)
	})
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s has %d files %s: %v", dir, len(found), pattern, err)
	}
	return found[0]
}
