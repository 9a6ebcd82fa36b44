package main

import (
	"archive/tar"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/gzip"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is the user and group of the image, as in other images without a distribution.
const imageUser = 65532

// buildImage writes a container image as an archive. The archive has the OCI layout, which Podman,
// containerd and newer versions of Docker read, and also the list manifest.json for `docker load` of
// older versions.
func buildImage(_ context.Context, r *release, p platform) error {
	img, err := r.image(p)
	if err != nil {
		return err
	}
	// containerd takes the name of the image from the first of these, and Podman from the second.
	name := "coordd:" + r.version
	dir := layout.Path(r.staged(p) + "-image")
	index, err := layout.Write(string(dir), empty.Index)
	if err != nil {
		return err
	}
	if err := index.AppendImage(img, layout.WithPlatform(v1.Platform{OS: p.os, Architecture: p.arch}), layout.WithAnnotations(map[string]string{
		"io.containerd.image.name":          "docker.io/library/" + name,
		"org.opencontainers.image.ref.name": name,
	})); err != nil {
		return err
	}
	manifest, err := dockerManifest(img, name)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(string(dir), "manifest.json"), manifest, 0o644); err != nil {
		return err
	}
	return r.archiveLayout(string(dir), filepath.Join(r.out, fmt.Sprintf("coordd-%s-%s-image.tar", r.version, p.arch)))
}

// image returns the image of a platform.
func (r *release) image(p platform) (v1.Image, error) {
	path := r.staged(p) + "-layer.tar.gz"
	if err := r.writeLayer(p, path); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromFile(path, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.time}, CreatedBy: "make packages"}})
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = p.os, p.arch, v1.Time{Time: r.time}
	config.Config = v1.Config{
		User:         fmt.Sprintf("%d:%[1]d", imageUser),
		Entrypoint:   []string{"/usr/bin/coordd"},
		Env:          []string{"PATH=/usr/bin", "COORDD_DATA_DIR=/var/lib/coordd"},
		WorkingDir:   "/var/lib/coordd",
		ExposedPorts: map[string]struct{}{"7600/tcp": {}, "7601/tcp": {}, "7602/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "coordd",
			"org.opencontainers.image.description": summary,
			"org.opencontainers.image.version":     r.version,
			"org.opencontainers.image.revision":    r.hash,
			"org.opencontainers.image.created":     r.time.Format(time.RFC3339),
		},
	}
	return mutate.ConfigFile(img, config)
}

// writeLayer writes the files of the image: the two programs, their user, the directories that
// they write to, and the public root certificates.
func (r *release) writeLayer(p platform, path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	compressed := gzip.NewWriter(f)
	layer := tar.NewWriter(compressed)
	for _, e := range []struct {
		tarEntry
		content string // of a file; empty: the staged program of this name
	}{
		{tarEntry{name: "etc/", mode: 0o755}, ""},
		{tarEntry{name: "etc/group", mode: 0o644}, fmt.Sprintf("root:x:0:\ncoordd:x:%d:\n", imageUser)},
		{tarEntry{name: "etc/passwd", mode: 0o644}, fmt.Sprintf("root:x:0:0:root:/:/sbin/nologin\ncoordd:x:%d:%[1]d:coordd:/var/lib/coordd:/sbin/nologin\n", imageUser)},
		{tarEntry{name: "etc/ssl/", mode: 0o755}, ""},
		{tarEntry{name: "etc/ssl/certs/", mode: 0o755}, ""},
		{tarEntry{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644}, rootCertificates()},
		{tarEntry{name: "tmp/", mode: 0o777 | fs.ModeSticky}, ""},
		{tarEntry{name: "usr/", mode: 0o755}, ""},
		{tarEntry{name: "usr/bin/", mode: 0o755}, ""},
		{tarEntry{name: "usr/bin/coordctl", mode: 0o755}, ""},
		{tarEntry{name: "usr/bin/coordd", mode: 0o755}, ""},
		{tarEntry{name: "var/", mode: 0o755}, ""},
		{tarEntry{name: "var/lib/", mode: 0o755}, ""},
		{tarEntry{name: "var/lib/coordd/", mode: 0o750, owner: imageUser}, ""},
	} {
		e.time = r.time
		switch {
		case strings.HasSuffix(e.name, "/"):
			err = addToTar(layer, e.tarEntry, nil)
		case e.content != "":
			e.size = int64(len(e.content))
			err = addToTar(layer, e.tarEntry, strings.NewReader(e.content))
		default:
			err = addFileToTar(layer, e.tarEntry, r.staged(p, filepath.Base(e.name)))
		}
		if err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(layer.Close(), compressed.Close(), f.Close())
}

// rootCertificates returns the authorities that Mozilla's NSS trusts for servers, as PEM. It leaves out those
// with a restriction, which such a file cannot state.
func rootCertificates() string {
	var all []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return string(all)
}

// dockerManifest returns the list of images that `docker load` reads.
func dockerManifest(img v1.Image, name string) ([]byte, error) {
	manifest, err := img.Manifest()
	if err != nil {
		return nil, err
	}
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	entry := tarball.Descriptor{Config: blob(manifest.Config.Digest), RepoTags: []string{name}}
	for _, l := range manifest.Layers {
		entry.Layers = append(entry.Layers, blob(l.Digest))
	}
	return json.Marshal([]tarball.Descriptor{entry})
}

// archiveLayout writes a directory with an image into an archive.
func (r *release) archiveLayout(dir, path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(f)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		return addFileToTar(archive, tarEntry{name: filepath.ToSlash(name), mode: 0o644, time: r.time}, path)
	})
	return errors.Join(err, archive.Close(), f.Close())
}
