package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

// buildGoproxy writes a directory that serves the module coordd.dev in this version to
// GOPROXY=file://DIRECTORY. `go help goproxy` describes the files.
func buildGoproxy(ctx context.Context, r *release) error {
	top := filepath.Join(r.out, "goproxy")
	dir := filepath.Join(top, modulePath, "@v")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	info, err := json.Marshal(struct {
		Version string
		Time    time.Time
	}{r.version, r.time})
	if err != nil {
		return err
	}
	mod, err := os.ReadFile(filepath.Join(r.root, "go.mod"))
	if err != nil {
		return err
	}
	for path, content := range map[string][]byte{
		filepath.Join(dir, "list"):                []byte(r.version + "\n"),
		filepath.Join(dir, r.version+".info"):     info,
		filepath.Join(dir, r.version+".mod"):      mod,
		filepath.Join(top, modulePath, "@latest"): info,
	} {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	// zip.Create leaves out the directories of other modules. go.work stays, although it names some of them: Go
	// ignores it in a dependency, and the checksum must be the one that Go computes from the repository.
	sources, err := r.sources(ctx, ".")
	if err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(dir, r.version+".zip"))
	if err != nil {
		return err
	}
	err = zip.Create(f, module.Version{Path: modulePath, Version: r.version}, sources)
	return errors.Join(err, f.Close())
}

// sources returns the files below a directory of the repository that git knows, or would add.
func (r *release) sources(ctx context.Context, dir string) ([]zip.File, error) {
	names, err := git(ctx, r.root, "-c", "core.quotePath=off", "ls-files", "--cached", "--others", "--exclude-standard", "--", dir)
	if err != nil {
		return nil, err
	}
	var sources []zip.File
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(r.root, name)); err == nil { // else it was deleted
			sources = append(sources, source{r.root, name})
		}
	}
	return sources, nil
}

// A source is a file of the module for package zip.
type source struct{ root, name string }

// Path implements zip.File.
func (s source) Path() string { return s.name }

// Lstat implements zip.File.
func (s source) Lstat() (os.FileInfo, error) { return os.Lstat(filepath.Join(s.root, s.name)) }

// Open implements zip.File.
func (s source) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(s.root, s.name)) }
