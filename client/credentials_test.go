package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"coordd.dev/client"
)

func writeToken(t *testing.T, path, token string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestTokenFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "token")
		for _, bad := range []string{"", "\n", "two words\n", "tøken", strings.Repeat("x", 8193)} {
			writeToken(t, path, bad)
			if _, err := client.TokenFile(path); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("TokenFile accepted %.10q as a token, or returned the wrong error: %v", bad, err)
			}
		}
		writeToken(t, path, "one\n")
		f, err := client.TokenFile(path)
		if err != nil {
			t.Fatal(err)
		}
		sent := func(audience string) string {
			md, err := f.GetRequestMetadata(plain(t), audience)
			if err != nil {
				return err.Error()
			}
			return md["authorization"]
		}
		const home = "https://127.0.0.1:7600/coord.v1.LockService"
		if got := sent(home); got != "Bearer one" {
			t.Errorf("the client sends %q", got)
		}
		for _, away := range []string{"https://10.0.0.1:7600/x", "https://example.org/x", "https://127.0.0.1.example.org/x", ""} {
			if got := sent(away); !strings.Contains(got, "only sent over TLS") {
				t.Errorf("a call to %q in plain text sends %q", away, got)
			}
		}
		writeToken(t, path, "two\n")
		if got := sent(home); got != "Bearer two" {
			t.Errorf("after the file has changed, the client sends %q", got)
		}
		writeToken(t, path, "")
		if got := sent(home); got != "Bearer two" {
			t.Errorf("while the file is empty, the client sends %q", got)
		}
	})
}

// plain returns the context that gRPC passes for a call without TLS.
func plain(t *testing.T) context.Context {
	t.Helper()
	_, info, err := insecure.NewCredentials().ClientHandshake(t.Context(), "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return credentials.NewContextWithRequestInfo(t.Context(), credentials.RequestInfo{AuthInfo: info})
}

func TestDialWithCredentials(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	_, err := client.Dial(t.Context(), "127.0.0.1:1", noNetwork(t), client.WithCredentialsFile(path))
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Dial without the token file returned %v", err)
	}
	writeToken(t, path, "one")
	_, err = client.Dial(t.Context(), "10.0.0.1:1", noNetwork(t), client.WithCredentialsFile(path), client.WithInsecure())
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "only sent over TLS") {
		t.Errorf("Dial in plain text to another machine returned %v", err)
	}
}

// Dial returns at once if only a person can correct the fault, and otherwise keeps trying.
func TestDialMistrusted(t *testing.T) {
	for name, tt := range map[string]struct {
		says string // the answer to the first bytes; if it is empty, the server closes the connection
		want string
		took time.Duration
	}{
		"plain text": {"SSH-2.0-OpenSSH_9.6\r\n", "it does not use TLS", 0},
		"hangs up":   {"", "it closed the connection", 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dial := func(context.Context, string) (net.Conn, error) {
					near, far := net.Pipe()
					go func() {
						_, _ = far.Read(make([]byte, 16<<10))
						_, _ = io.WriteString(far, tt.says)
						_ = far.Close()
					}()
					return near, nil
				}
				began := time.Now()
				c, err := client.Dial(t.Context(), "10.0.0.1:7600", client.WithDialer(dial), client.WithTLS(&tls.Config{MinVersion: tls.VersionTLS13}))
				if err == nil {
					_ = c.Close()
				}
				if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "no coordd at 10.0.0.1:7600: "+tt.want) ||
					strings.Contains(err.Error(), "start one") {
					t.Errorf("got %v, want %q", err, tt.want)
				}
				if took := time.Since(began); took != tt.took {
					t.Errorf("it took %v, want %v", took, tt.took)
				}
			})
		})
	}
}
