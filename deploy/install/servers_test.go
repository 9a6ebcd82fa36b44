package install

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
)

// gitServer returns an environment in which git finds a repository at the URL that docs/install.md names. Its
// branch main, and the tag example, have the present files of the checkout. git can reach nothing but files.
func gitServer(t *testing.T) (environ []string) {
	t.Helper()
	config := filepath.Join(shared, "git", "config")
	environ = []string{"GIT_CONFIG_GLOBAL=" + config}
	once(t, "git", func(dir string) {
		repository := filepath.Join(dir, "coordd.git")
		write(t, dir, "config", `[url "file://`+dir+`/"]
	insteadOf = https://git.example.com/team/
[core]
	compression = 0
[protocol]
	allow = never
[protocol "file"]
	allow = always
[user]
	name = test
	email = test@example.com
[safe]
	directory = *
`)
		shell(t, checkout(t), append([]string{"repository=" + repository}, environ...), `set -o pipefail
git init --quiet --bare --initial-branch=main "$repository"
server() { git --git-dir="$repository" --work-tree=. "$@"; }
git ls-files -z --cached --others --exclude-standard | server update-index --add --remove -z --stdin
server commit --quiet --message "The files of the checkout"
server tag example`)
	})
	return environ
}

// programs returns a directory with the coordd of the checkout.
func programs(t *testing.T) string {
	t.Helper()
	return once(t, "programs", func(dir string) {
		command(t, checkout(t), nil, "go", "build", "-ldflags=-s", "-o", dir, "./cmd/coordd")
	})
}

// startNode starts the coordd in a directory, and returns the variable with which clients find it.
func startNode(t *testing.T, bin string) (variable string) {
	t.Helper()
	return runNode(t, bin, nil)
}

// startTLSNode is like startNode, but the node requires TLS and a client certificate.
func startTLSNode(t *testing.T, bin string) (environ []string) {
	t.Helper()
	dir, from, until := t.TempDir(), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem")
	authority, err := certs.NewAuthority("test", from, until)
	testenv.Must(t, err)
	pair, err := authority.Issue(certs.Subject{Name: "node", Hosts: []string{"127.0.0.1"}, NotBefore: from, NotAfter: until})
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(pair.Write(cert, key), os.WriteFile(ca, authority.Cert, 0o600)))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.Cert)
	endpoints := runNode(t, bin, &tls.Config{RootCAs: roots}, "--cert-file", cert, "--key-file", key, "--trusted-ca-file", ca, "--client-cert-auth")
	return []string{endpoints, "COORD_CACERT=" + ca, "COORD_CERT=" + cert, "COORD_KEY=" + key}
}

// runNode starts a node with additional flags, and waits until it is ready. adminTLS is nil if the flags do not enable TLS.
func runNode(t *testing.T, bin string, adminTLS *tls.Config, flags ...string) (variable string) {
	t.Helper()
	reserved, err := ports.Reserve(3)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, reserved.Close()) })
	addresses := reserved.Addresses()
	node := exec.Command(filepath.Join(bin, "coordd"), "--data-dir", t.TempDir(),
		"--listen-client", addresses[0], "--listen-peer", addresses[1], "--listen-admin", addresses[2])
	node.Args = append(node.Args, flags...)
	var log strings.Builder
	node.Stderr = &log
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := node.Wait(); err != nil {
			t.Errorf("coordd ended: %v\n%s", err, &log)
		}
	}()
	t.Cleanup(func() {
		_ = node.Process.Signal(syscall.SIGTERM)
		<-ended
	})
	for timeout := time.After(commandTimeout); !isReady(addresses[2], adminTLS); {
		select {
		case <-ended:
			t.Fatal("coordd ended before it was ready")
		case <-timeout:
			t.Fatal("coordd does not become ready")
		case <-time.After(100 * time.Millisecond):
		}
	}
	return "COORD_ENDPOINTS=" + addresses[0]
}

func isReady(admin string, config *tls.Config) bool {
	scheme := "http://"
	if config != nil {
		scheme = "https://"
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	r, err := (&http.Client{Transport: transport, Timeout: commandTimeout}).Get(scheme + admin + "/readyz")
	if err != nil {
		return false
	}
	_ = r.Body.Close()
	return r.StatusCode == http.StatusOK
}
