package main

import (
	"context"
	"encoding/json"
	"errors"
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
