package main

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/gzip"
)

// buildTarball archives the staged files of a platform.
func buildTarball(_ context.Context, r *release, p platform) error {
	return r.writeTarball(fmt.Sprintf("coordd-%s-%s-%s", r.version, p.os, p.arch), r.staged(p))
}

// buildClientModule archives the output of `make client-module`.
func buildClientModule(ctx context.Context, r *release) error {
	dir := filepath.Join(r.work, "client-module")
	cmd := exec.CommandContext(ctx, "go", "run", "-trimpath", "-buildvcs=false",
		"-ldflags", "-X coordd.dev/internal/platform/buildinfo.linked="+r.version, "./cmd/internal/clientmodule", dir)
	cmd.Dir = r.root
	cmd.Env = append(os.Environ(), "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("derive the module: %w\n%s", err, bytes.TrimSpace(out))
	}
	return r.writeTarball("coordd-"+r.version+"-client-module", dir)
}

// writeTarball writes the archive top.tar.gz, in which the directory top has the files of dir.
func (r *release) writeTarball(top, dir string) error {
	f, err := os.Create(filepath.Join(r.out, top+".tar.gz"))
	if err != nil {
		return err
	}
	compressed := gzip.NewWriter(f)
	archive := tar.NewWriter(compressed)
	err = addToTar(archive, tarEntry{name: top + "/", mode: 0o755, time: r.time}, nil)
	if err == nil {
		err = walkStaged(dir, func(name string, info fs.FileInfo) error {
			e := tarEntry{name: top + "/" + name, mode: installedMode(info), time: r.time}
			if info.IsDir() {
				e.name += "/"
				return addToTar(archive, e, nil)
			}
			if name == "coordd.service" {
				return addLocalUnit(archive, e, filepath.Join(dir, name))
			}
			return addFileToTar(archive, e, filepath.Join(dir, name))
		})
	}
	return errors.Join(err, archive.Close(), compressed.Close(), f.Close())
}

// addLocalUnit adds the systemd unit for programs in /usr/local/bin, where people install what does not
// come from a package.
func addLocalUnit(w *tar.Writer, e tarEntry, path string) error {
	unit, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	unit = bytes.ReplaceAll(unit, []byte("=/usr/bin/"), []byte("=/usr/local/bin/"))
	e.size = int64(len(unit))
	return addToTar(w, e, bytes.NewReader(unit))
}

// A tarEntry describes a file in an archive, or a directory if its name ends in "/".
type tarEntry struct {
	name  string
	mode  fs.FileMode
	owner int // user and group
	size  int64
	time  time.Time
}

func addToTar(w *tar.Writer, e tarEntry, content io.Reader) error {
	h := &tar.Header{Name: e.name, Mode: int64(e.mode.Perm()), Uid: e.owner, Gid: e.owner, Size: e.size, ModTime: e.time, Typeflag: tar.TypeReg}
	if e.name[len(e.name)-1] == '/' {
		h.Typeflag = tar.TypeDir
	}
	if e.mode&fs.ModeSticky != 0 {
		h.Mode |= 0o1000
	}
	if err := w.WriteHeader(h); err != nil || content == nil {
		return err
	}
	_, err := io.Copy(w, content)
	return err
}

func addFileToTar(w *tar.Writer, e tarEntry, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	e.size = info.Size()
	return addToTar(w, e, f)
}
