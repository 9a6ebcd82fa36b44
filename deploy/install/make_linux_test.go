package install

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// sudo stands in for the real one in the commands of the manual. It runs a command without Go, and with a umask
// that lets nobody else read what it writes. If the test runs as root, the checkout belongs to another user.
const sudo = `sudo() (
	if [ "$(id -u)" = 0 ]; then chown -R 65534 .; fi
	find . -printf '%p %u %T@\n' >../before
	umask 077
	PATH="$WITHOUT_GO" "$@"
	find . -printf '%p %u %T@\n' | diff ../before -
)
`

// People clone the repository, build it, and install it with sudo, as docs/install.md says. All paths have spaces.
func TestMakeInstall(t *testing.T) {
	t.Parallel()
	needFull(t)
	top := filepath.Join(t.TempDir(), "it's my home")
	write(t, top, "without-go/go", "#!/bin/sh\ntouch \"$0.ran\"; exit 127\n")
	clone, staging := filepath.Join(top, "coordd"), filepath.Join(top, "staging area")
	withoutGo := filepath.Join(top, "without-go") + ":/usr/bin:/bin"
	// PREFIX keeps the files out of /usr/local until the test knows that DESTDIR works.
	prefix := filepath.Join(top, "my programs")
	environ := append(gitServer(t), "WITHOUT_GO="+withoutGo, "MAKEFLAGS=", "VERSION=v1.2.0", "DESTDIR="+staging, "PREFIX="+prefix)
	shell(t, top, environ, "chmod +x without-go/go\n"+sudo+block(t, "git clone"))
	installed := installedFiles(t, staging+prefix)
	wantVersion(t, staging+prefix+"/bin", "v1.2.0")
	wantLock(t, staging+prefix+"/bin")

	runMake := func(arguments string) string {
		t.Helper()
		return shell(t, clone, environ, sudo+"unset PREFIX VERSION\nsudo make "+arguments)
	}
	runMake("install")
	if got := installedFiles(t, staging+"/usr/local"); !slices.Equal(got, installed) {
		t.Errorf("the default PREFIX has %q, want %q", got, installed)
	}

	const foreign = "usr/local/share/man/man1/coordctl-plugin.1"
	write(t, staging, foreign, ".TH PLUGIN 1\n")
	runMake("uninstall")
	runMake(`uninstall PREFIX="` + prefix + `"`)
	wantLastLine(t, shell(t, staging, nil, "find . -type f | xargs"), "./"+foreign)
	if _, err := os.Stat(filepath.Join(top, "without-go", "go.ran")); err == nil {
		t.Error("make install or make uninstall has run Go after make build")
	}
	checkOutdated(t, clone, environ)
}

// installedFiles checks the files below a prefix, and returns their names.
func installedFiles(t *testing.T, prefix string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(prefix), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		want := fs.FileMode(0o644)
		if d.IsDir() || strings.HasPrefix(name, "bin/") {
			want = 0o755
		}
		if info.Mode().Perm() != want || !d.IsDir() && info.Size() == 0 {
			t.Errorf("%s has the mode %v and %d bytes", name, info.Mode(), info.Size())
		}
		names = append(names, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"bin/coordd", "share/man/man8/coordd.8", "share/man/man8/coordd-dev.8",
		"bin/coordctl", "share/man/man1/coordctl.1", "share/man/man1/coordctl-lock.1",
		"share/bash-completion/completions/coordd", "share/zsh/site-functions/_coordd", "share/fish/vendor_completions.d/coordd.fish",
		"share/bash-completion/completions/coordctl", "share/zsh/site-functions/_coordctl", "share/fish/vendor_completions.d/coordctl.fish",
	} {
		if !slices.Contains(names, want) {
			t.Errorf("%s is not installed", want)
		}
	}
	return names
}

// checkOutdated makes a program older than its sources. Then make install builds for the owner of the checkout,
// and refuses to build for root.
func checkOutdated(t *testing.T, clone string, environ []string) {
	t.Helper()
	if err := os.Chtimes(filepath.Join(clone, "bin", "coordd"), time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		cmd := exec.CommandContext(t.Context(), "make", "install")
		cmd.Dir, cmd.Env = clone, append(os.Environ(), environ...)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "first run `make build VERSION=v1.2.0` without sudo") {
			t.Errorf("make install as another user than the owner: %v\n%s", err, out)
		}
	}
	// Go sees that the programs have the right content, and only renews their time.
	shell(t, clone, environ, `chown -R "$(id -u)" .
make install
[ bin/coordd -nt go.mod ] && [ -x "$DESTDIR$PREFIX/bin/coordd" ]`)
}
