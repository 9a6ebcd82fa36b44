package kubernetes

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"coordd.dev/internal/testenv"
)

// nodeHosts are the hosts of the nodes' certificate, as in docs/kubernetes.md.
var nodeHosts = []string{"coordd", "coordd.default.svc", "*.coordd-nodes.default.svc"}

// makeCertificates creates a CA, and the secret coordd-tls.
func (c *cluster) makeCertificates() {
	certs := c.path("certs")
	output(c.t, exec.Command(c.path("bin/coordctl"), "cert", "init", "--dir", certs, "--hosts", strings.Join(nodeHosts, ",")))
	c.environ = append(c.environ, "COORD_CACERT="+certs+"/ca.pem", "COORD_CERT="+certs+"/client-admin.pem", "COORD_KEY="+certs+"/client-admin-key.pem")
	c.writeSecret("node")
}

// writeSecret puts the named certificate in the nodes' tls volume.
func (c *cluster) writeSecret(name string) {
	c.t.Helper()
	files := make(map[string]string)
	for file, source := range map[string]string{"ca.crt": "ca.pem", "tls.crt": name + ".pem", "tls.key": name + "-key.pem"} {
		files[file] = read(c.t, c.path("certs", source))
	}
	_, _, group := c.manifests.ids()
	c.writeVolume("tls", files, group)
}

// writeVolume updates a volume as the kubelet does: the files are links into a directory that is replaced atomically.
// All pods share the volume with a given name.
func (m *machine) writeVolume(name string, files map[string]string, group int) {
	m.t.Helper()
	volume := m.path("volumes", name)
	testenv.Must(m.t, os.MkdirAll(volume, 0o755))
	dir, err := os.MkdirTemp(volume, "..")
	testenv.Must(m.t, err, os.Chmod(dir, 0o755))
	for file, content := range files {
		testenv.Must(m.t, os.WriteFile(dir+"/"+file, []byte(content), 0o440), os.Chown(dir+"/"+file, 0, group))
		if err := os.Symlink("..data/"+file, volume+"/"+file); !errors.Is(err, fs.ErrExist) {
			testenv.Must(m.t, err)
		}
	}
	testenv.Must(m.t, os.Symlink(filepath.Base(dir), volume+"/..new"), os.Rename(volume+"/..new", volume+"/..data"))
}

// testRenew replaces the certificate of the nodes.
func testRenew(c *cluster) {
	args := append([]string{"cert", "node", "--dir", c.path("certs")}, append(nodeHosts, "localhost", "127.0.0.1")...)
	output(c.t, exec.Command(c.path("bin/coordctl"), args...))
	release := c.holdLock("deploy")
	c.writeSecret("node-coordd")
	for _, p := range c.pods {
		conn, err := tls.Dial("tcp", net.JoinHostPort(p.address, "7602"), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			c.t.Fatal(err)
		}
		if name := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "coordd" {
			c.t.Errorf("%s still has the certificate of %q", p.name, name)
		}
		_ = conn.Close()
	}
	p := c.pods[2]
	p.delete()
	start(p)
	p.awaitReady()
	release()
}
