package install

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// The programs of the image run with nothing but its files, as the user and with the environment that
// the image names.
func TestImage(t *testing.T) {
	t.Parallel()
	m := boot(t)
	img, err := tarball.ImageFromPath(build(t, "v1.0.0", "*-image.tar"), nil)
	if err != nil {
		t.Fatal(err)
	}
	layers, err := img.Layers()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(m.root, "image"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, layer := range layers {
		content, err := layer.Uncompressed()
		if err != nil {
			t.Fatal(err)
		}
		unpack := exec.Command("tar", "--extract", "--same-permissions", "--numeric-owner", "--directory", filepath.Join(m.root, "image"))
		unpack.Stdin = content
		if out, err := unpack.CombinedOutput(); err != nil {
			t.Fatalf("unpack layer: %v\n%s", err, out)
		}
	}

	roots, err := os.ReadFile(filepath.Join(m.root, "image/etc/ssl/certs/ca-certificates.crt"))
	if n := strings.Count(string(roots), "BEGIN CERTIFICATE"); n < 50 || !x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("the image has %d root certificates, error %v", n, err)
	}

	config, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	c := config.Config
	inside := fmt.Sprintf("env --ignore-environment %s /usr/sbin/chroot --userspec=%s /image ", strings.Join(c.Env, " "), c.User)
	m.run(inside + strings.Join(c.Entrypoint, " ") + " check --strict")
	m.run(inside + strings.Join(c.Entrypoint, " ") + " 2>log &")
	m.contains(inside+"/usr/bin/coordctl lock --timeout 1m demo -- coordctl version", "v1.0.0")
	m.expect("stat --format %u:%g /proc/$(pidof coordd)", "65532:65532")
	m.contains("ls /image/var/lib/coordd", "node.json")
	m.run("kill $(pidof coordd)")
	m.eventually("cat log", "msg=stopped")
}
