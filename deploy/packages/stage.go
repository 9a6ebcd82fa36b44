package main

import (
	"bytes"
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

//go:embed files
var files embed.FS

// A platform is an operating system and an architecture, as Go names them.
type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "/" + p.arch }

func (p platform) isMac() bool { return p.os == "darwin" }

// expand replaces OS and ARCH in a pattern, and MACHINE by the name that rpm has for the architecture.
func (p platform) expand(pattern string) string {
	machine := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[p.arch]
	return strings.NewReplacer("OS", p.os, "ARCH", p.arch, "MACHINE", machine).Replace(pattern)
}

func allPlatforms() []platform {
	return []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}
}

func choosePlatforms(list string) ([]platform, error) {
	all := allPlatforms()
	var names []string
	for _, p := range all {
		names = append(names, p.String())
	}
	chosen, err := choose("platform", list, names)
	return slices.DeleteFunc(all, func(p platform) bool { return !slices.Contains(chosen, p.String()) }), err
}

// A release is everything that is built from one commit.
type release struct {
	*commit
	version string // such as v1.2.0
	out     string
	work    string // temporary directory; has a staging directory for each platform
}

func newRelease(ctx context.Context, o options) (*release, error) {
	c, err := readCommit(ctx)
	if err != nil {
		return nil, err
	}
	version, err := c.releaseVersion(o.version, o.dirty)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return nil, fmt.Errorf("create output directory: %w", err)
	}
	work, err := os.MkdirTemp("", "coordd-packages-")
	if err != nil {
		return nil, fmt.Errorf("create temporary directory: %w", err)
	}
	return &release{commit: c, version: version, out: o.out, work: work}, nil
}

// staged returns the path of a file in the staging directory of a platform.
func (r *release) staged(p platform, name ...string) string {
	return filepath.Join(append([]string{r.work, p.os + "-" + p.arch}, name...)...)
}

// packagedDocuments returns a directory with a second copy of the documents, whose links lead to the places
// where a .deb or .rpm installs the files.
func (r *release) packagedDocuments() string { return filepath.Join(r.work, "packaged") }

// stage fills the staging directory of a platform. The tarball has its files as they are, and the
// packages put them where their distribution expects them.
func (r *release) stage(ctx context.Context, p platform) error {
	if err := r.compile(ctx, p, r.staged(p)); err != nil {
		return err
	}
	if err := r.stageManual(ctx, p); err != nil {
		return err
	}
	return r.stageFiles(ctx, p)
}

// stageFiles copies the documents, and the files that belong to a service.
func (r *release) stageFiles(ctx context.Context, p platform) error {
	documents, err := r.findDocuments(ctx)
	if err != nil {
		return fmt.Errorf("find the documents: %w", err)
	}
	if err := documents.write(r.staged(p), func(name string) string { return name }); err != nil {
		return err
	}
	if err := documents.write(r.packagedDocuments(), documentPath); err != nil {
		return err
	}
	names := []string{"coordd.json", "cluster.json", "README.md"}
	if !p.isMac() {
		names = append(names, "coordd.service", "sysusers.conf")
	}
	for _, name := range names {
		content, err := files.ReadFile("files/" + name)
		if err != nil {
			return err
		}
		if err := os.WriteFile(r.staged(p, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// compile builds coordd and coordctl into a directory. They need no C library, and have the versions of
// their dependencies that go.mod names, whatever other modules of a workspace require.
func (r *release) compile(ctx context.Context, p platform, dir string) error {
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false",
		"-ldflags", "-s -w -X coordd.dev/internal/platform/buildinfo.linked="+r.version, "-o", dir+string(filepath.Separator), "./cmd/coordd", "./cmd/coordctl")
	cmd.Dir = r.root
	cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0", "GOOS="+p.os, "GOARCH="+p.arch)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile for %s: %w\n%s", p, err, bytes.TrimSpace(out))
	}
	return nil
}

// hostPrograms returns the directory of programs that run on this machine.
func (r *release) hostPrograms(ctx context.Context) (string, error) {
	host := platform{runtime.GOOS, runtime.GOARCH}
	for _, dir := range []string{r.staged(host), filepath.Join(r.work, "host")} {
		if _, err := os.Stat(filepath.Join(dir, "coordctl")); err == nil {
			return dir, nil
		}
	}
	dir := filepath.Join(r.work, "host")
	return dir, r.compile(ctx, host, dir)
}

// writeFile writes a file, and creates its directory.
func writeFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o644)
}

// installedMode returns the permissions of a staged file in a package. They must not depend on the umask.
func installedMode(info fs.FileInfo) fs.FileMode {
	if info.Mode()&0o100 != 0 {
		return 0o755
	}
	return 0o644
}

// walkStaged calls visit for each directory and file of a staging directory, in order of their names.
func walkStaged(top string, visit func(name string, info fs.FileInfo) error) error {
	return filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == top {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		name, err := filepath.Rel(top, path)
		if err != nil {
			return err
		}
		return visit(filepath.ToSlash(name), info)
	})
}
