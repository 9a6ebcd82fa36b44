package endpoint

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The working directory is a symbolic link, as in deployments that switch between releases.
func TestRelativeTokenPathSurvivesChdir(t *testing.T) {
	dir := t.TempDir()
	release, link, file := filepath.Join(dir, "releases/1"), filepath.Join(dir, "current"), filepath.Join(dir, "releases/secret")
	if err := errors.Join(os.MkdirAll(release, 0o700), os.Symlink(release, link), os.WriteFile(file, []byte("old"), 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	token, err := TokenFromFile("../secret")
	if err := errors.Join(err, os.WriteFile(file, []byte("new"), 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if got := token(); got != "new" {
		t.Errorf("the token is %q, want new", got)
	}
}
