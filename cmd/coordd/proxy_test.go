package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
)

// A node fetches its issuers' keys through HTTPS_PROXY, even though it disables the proxy for embedded etcd.
func TestKeysAreFetchedThroughProxy(t *testing.T) {
	// Go bypasses the proxy only for "localhost" in lower case. Nothing can listen on port 0.
	issuer := oidctest.New("https://LOCALHOST:0")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(issuer.Serve(listener, issuer))
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"ca.pem": issuer.CA,
		"credentials.json": fmt.Appendf(nil, `{"issuers": [{"name": "ci", "url": %q, "ca_file": "ca.pem", "audience": "coordd"}],
			"principals": [{"name": "app", "workloads": [{"issuer": "ci", "claims": {"sub": "app"}}],
			"rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]}]}`, issuer.URL),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, engine := range []string{"etcd", "raft"} {
		t.Run(engine, func(t *testing.T) {
			proxy := startTunnel(t, listener.Addr().String())
			for name, value := range map[string]string{"HTTPS_PROXY": proxy, "https_proxy": proxy, "NO_PROXY": "", "no_proxy": ""} {
				t.Setenv(name, value)
			}
			log := new(testenv.Log)
			stop := startDaemon(t, log, nil, "--engine", engine, "--credentials-file", filepath.Join(dir, "credentials.json"))
			defer stop()
			log.Await(t, "fetched the keys")
			log.Await(t, "msg=ready")
		})
	}
}

// startTunnel starts an HTTP proxy that forwards every CONNECT request to target, and returns its URL.
func startTunnel(t *testing.T, target string) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		server, err := net.Dial("tcp", target)
		if err != nil {
			t.Error(err)
			return
		}
		var copying sync.WaitGroup
		defer copying.Wait()
		defer server.Close()
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer client.Close()
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		copying.Go(func() { _, _ = io.Copy(client, server) })
		_, _ = io.Copy(server, client)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}
