package install

import (
	_ "embed"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

//go:embed testdata/importing.go.txt
var importingProgram string

// A new module outside the checkout imports the client in each of the ways that README.md names, and its
// program takes a lock.
func TestImportClient(t *testing.T) {
	if !*full {
		t.Skip("downloads modules; run make test-packages")
	}
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	ways := strings.Split(strings.TrimSpace(block(t, "README.md", "# in a checkout")), "\n\n")
	if len(ways) != 3 {
		t.Fatalf("README.md names %d ways to import the client, want 3", len(ways))
	}
	dist := t.TempDir()
	command(t, ".", nil, "go", "run", "../packages", "-dirty", "-out", dist, "-only", "goproxy")
	// The checksum database knows no unpublished commits. The git server of README.md is this checkout.
	environ := []string{"COORD_ENDPOINTS=" + startNode(t, checkout, t.TempDir()), "GOFLAGS=", "GOSUMDB=off", "GIT_CONFIG_GLOBAL=" + gitServer(t, checkout)}
	for _, way := range ways {
		title, lines, _ := strings.Cut(way, "\n")
		t.Run(strings.TrimPrefix(title, "# "), func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(importingProgram), 0o600); err != nil {
				t.Fatal(err)
			}
			lines := strings.NewReplacer("/path/to/coordd/dist", dist, "/path/to/coordd", checkout, "@main", "@HEAD").Replace(lines)
			out := command(t, dir, environ, "bash", "-euxc", "go mod init example.com/shop\n"+lines+"\ngo mod tidy\ngo run .")
			if !strings.HasSuffix(out, "holds the lock: true\n") {
				t.Errorf("the program printed\n%s", out)
			}
		})
	}
}

// gitServer returns a configuration with which git finds the checkout at git.example.com/team/coordd.git.
func gitServer(t *testing.T, checkout string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "gitconfig")
	config := "[url \"file://" + checkout + "\"]\n\tinsteadOf = https://git.example.com/team/coordd\n" +
		"[protocol \"file\"]\n\tallow = always\n[safe]\n\tdirectory = *\n"
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// startNode builds the coordd of the checkout into a directory, starts it, and returns its address for clients.
func startNode(t *testing.T, checkout, dir string) (endpoint string) {
	t.Helper()
	command(t, checkout, nil, "go", "build", "-ldflags=-s", "-o", dir, "./cmd/coordd")
	addresses := freeAddresses(t, 3)
	node := exec.Command(filepath.Join(dir, "coordd"), "--data-dir", filepath.Join(dir, "data"),
		"--listen-client", addresses[0], "--listen-peer", addresses[1], "--listen-admin", addresses[2])
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = node.Process.Signal(syscall.SIGTERM)
		if err := node.Wait(); err != nil {
			t.Errorf("coordd ended: %v", err)
		}
	})
	for began := time.Now(); time.Since(began) < commandTimeout; time.Sleep(100 * time.Millisecond) {
		if r, err := http.Get("http://" + addresses[2] + "/readyz"); err == nil {
			_ = r.Body.Close()
			if r.StatusCode == http.StatusOK {
				return addresses[0]
			}
		}
	}
	t.Fatal("coordd does not become ready")
	return ""
}

// freeAddresses returns addresses with ports that no program uses.
func freeAddresses(t *testing.T, n int) (addresses []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close() // after the last one, so that all differ
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

// command runs a program outside of the machines, and returns its output.
func command(t *testing.T, dir string, environ []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), environ...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}
