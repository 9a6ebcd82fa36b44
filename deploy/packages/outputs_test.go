package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// need skips the test because a program is missing, or fails it in CI.
func need(t *testing.T, program string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal("this test needs the program " + program)
	}
	t.Skip("this test needs the program " + program)
}

var testPlatform = platform{"linux", "amd64"}

// stagedRelease returns a release whose programs are only text, so that no test has to compile them.
func stagedRelease(t *testing.T) *release {
	t.Helper()
	return stagedReleaseOf(t, "../..")
}

// stagedReleaseOf is stagedRelease for the repository at root.
func stagedReleaseOf(t *testing.T, root string) *release {
	t.Helper()
	r := &release{
		commit:  &commit{root: root, hash: strings.Repeat("a", 40), time: time.Date(2026, 12, 24, 19, 31, 18, 0, time.UTC)},
		version: "v1.2.0", out: t.TempDir(), work: t.TempDir(),
	}
	if err := os.MkdirAll(r.staged(testPlatform, "man", "man1"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]os.FileMode{"coordd": 0o755, "coordctl": 0o755, "man/man1/coordctl.1.gz": 0o644} {
		if err := os.WriteFile(r.staged(testPlatform, name), []byte("the content of "+name), mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.stageFiles(t.Context(), testPlatform); err != nil {
		t.Fatal(err)
	}
	return r
}

// A build finds the files of earlier versions, so that it can delete them.
func TestOutputPatterns(t *testing.T) {
	r := stagedRelease(t)
	for _, p := range allParts() {
		if err := p.build(t.Context(), r, testPlatform); err != nil {
			t.Fatalf("%s: %v", p.name, err)
		}
		if found, err := filepath.Glob(filepath.Join(r.out, testPlatform.expand(p.output))); len(found) != 1 {
			t.Errorf("%s matches %q: %v", p.output, found, err)
		}
	}
}

// The same commit gives the same files, whatever the umask is.
func TestReproducible(t *testing.T) {
	var sums [2]string
	defer syscall.Umask(syscall.Umask(0))
	for i, umask := range []int{0o022, 0o077} {
		syscall.Umask(umask)
		r := stagedRelease(t)
		for _, p := range allParts() {
			if err := p.build(t.Context(), r, testPlatform); err != nil {
				t.Fatalf("%s: %v", p.name, err)
			}
		}
		if err := buildClientModule(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		names, err := writeChecksums(r.out)
		if err != nil {
			t.Fatal(err)
		}
		if len(names) != len(allParts())+2 {
			t.Errorf("built %q", names)
		}
		sum, err := os.ReadFile(filepath.Join(r.out, checksumsName))
		if err != nil {
			t.Fatal(err)
		}
		sums[i] = string(sum)
	}
	if sums[0] != sums[1] {
		t.Errorf("two builds differ:\n%s\n%s", sums[0], sums[1])
	}
}

// The archive of an image can be read in both formats, and they name the same content.
func TestImageFormats(t *testing.T) {
	r := stagedRelease(t)
	if err := buildImage(t.Context(), r, testPlatform); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(r.out, "coordd-v1.2.0-amd64-image.tar")
	img, err := tarball.ImageFromPath(path, nil)
	if err != nil {
		t.Fatalf("read as docker load does: %v", err)
	}
	config, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	if c := config.Config; c.User != "65532:65532" || !slices.Equal(c.Entrypoint, []string{"/usr/bin/coordd"}) || config.Architecture != "amd64" {
		t.Errorf("the image has the configuration %+v", config)
	}
	configName, err := img.ConfigName()
	if err != nil {
		t.Fatal(err)
	}

	members := readTar(t, strings.NewReader(read(t, path)))
	var index struct {
		Manifests []struct {
			Digest      string
			Annotations map[string]string
		}
	}
	var manifest struct{ Config struct{ Digest string } }
	if err := json.Unmarshal(members["index.json"], &index); err != nil || len(index.Manifests) != 1 {
		t.Fatalf("index.json has %d manifests: %v", len(index.Manifests), err)
	}
	first := index.Manifests[0]
	if err := json.Unmarshal(members["blobs/"+strings.Replace(first.Digest, ":", "/", 1)], &manifest); err != nil {
		t.Fatal(err)
	}
	if manifest.Config.Digest != configName.String() {
		t.Errorf("the OCI layout has another image than manifest.json: %s and %s", manifest.Config.Digest, configName)
	}
	if name := first.Annotations["io.containerd.image.name"]; name != "docker.io/library/coordd:v1.2.0" {
		t.Errorf("containerd would name the image %q", name)
	}
	if members["oci-layout"] == nil {
		t.Error("there is no oci-layout")
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func readTar(t *testing.T, archive io.Reader) map[string][]byte {
	t.Helper()
	members := map[string][]byte{}
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return members
		}
		if err != nil {
			t.Fatal(err)
		}
		if members[h.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
}

// Go gets the module from the directory, and it does not contain the nested modules.
func TestGoproxy(t *testing.T) {
	r := stagedRelease(t)
	if err := buildGoproxy(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	cache := t.TempDir()
	cmd := exec.Command("go", "mod", "download", "-modcacherw", "-json", "coordd.dev@latest")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "GOPROXY=file://"+filepath.Join(r.out, "goproxy"), "GONOSUMDB=coordd.dev", "GOMODCACHE="+cache, "GOFLAGS=", "GOWORK=off")
	out, err := cmd.Output()
	var module struct{ Version, Dir string }
	if err := errors.Join(err, json.Unmarshal(out, &module)); err != nil || module.Version != "v1.2.0" {
		t.Fatalf("go mod download: %v\n%s", err, out)
	}
	sources, err := r.sources(t.Context(), ".")
	if err != nil {
		t.Fatal(err)
	}
	var nested []string
	for _, s := range sources {
		if dir, found := strings.CutSuffix(s.Path(), "/go.mod"); found {
			nested = append(nested, dir+"/")
		}
	}
	if !slices.Contains(nested, "deploy/") || !slices.Contains(nested, "tools/") {
		t.Fatalf("the nested modules are %q", nested)
	}
	for _, s := range sources {
		want := !slices.ContainsFunc(nested, func(dir string) bool { return strings.HasPrefix(s.Path(), dir) })
		if _, err := os.Stat(filepath.Join(module.Dir, s.Path())); (err == nil) != want {
			t.Errorf("the module has %s: %t, want %t", s.Path(), err == nil, want)
		}
	}
}
