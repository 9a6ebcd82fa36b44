package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// Dial reads the environment if the target is empty. Options take precedence, and a target turns
// the environment off.
func TestDialReadsTheEnvironment(t *testing.T) {
	testenv.System(t)
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca := must(certs.NewAuthority("test", from, until))(t)
	for name, hosts := range map[string][]string{"node": {"127.0.0.1"}, "alice": nil} {
		pair := must(ca.Issue(certs.Subject{Name: name, Hosts: hosts, NotBefore: from, NotAfter: until}))(t)
		if err := pair.Write(path(name+".pem"), path(name+"-key.pem")); err != nil {
			t.Fatal(err)
		}
	}
	if err := ca.Write(path("ca.pem"), path("ca-key.pem")); err != nil {
		t.Fatal(err)
	}
	writeToken(t, path("token"), "secret")

	var mu sync.Mutex
	var tokens []string
	source := must(certs.Open(certs.Files{Cert: path("node.pem"), Key: path("node-key.pem"), CA: path("ca.pem")}, slog.Default()))(t)
	n := &fleetNode{}
	n.says.Store(leads("a"))
	n.stream = func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		<-s.Context().Done()
		return nil
	}
	srv := grpc.NewServer(grpc.Creds(credentials.NewTLS(source.ServerConfig(tls.RequireAndVerifyClientCert, "h2"))),
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			mu.Lock()
			tokens = append(tokens, strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ","))
			mu.Unlock()
			return h(ctx, req)
		}))
	coordv1.RegisterSessionServiceServer(srv, n)
	coordv1.RegisterClusterServiceServer(srv, n)
	lis := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(lis) }) // until Stop
	defer serving.Wait()
	defer srv.Stop()

	t.Setenv("COORD_ENDPOINTS", lis.Addr().String())
	t.Setenv("COORD_CACERT", path("ca.pem"))
	t.Setenv("COORD_CERT", path("alice.pem"))
	t.Setenv("COORD_KEY", path("alice-key.pem"))
	long := strings.Repeat("x", 8<<10)
	t.Setenv("COORD_TOKEN", long+"\n")
	alice := must(certs.Open(certs.Files{Cert: path("alice.pem"), Key: path("alice-key.pem"), CA: path("ca.pem")}, slog.Default()))(t)
	for name, tc := range map[string]struct {
		target, file, token string
		opts                []client.Option
	}{
		"all of it":             {"", path("token"), "Bearer secret", nil},
		"COORD_TOKEN":           {"", "", "Bearer " + long, nil},
		"token file option":     {"", "", "Bearer secret", []client.Option{client.WithCredentialsFile(path("token"))}},
		"options win":           {"", path("token"), "", []client.Option{client.WithTLS(alice.ClientConfig(""))}},
		"a target is in charge": {lis.Addr().String(), path("token"), "", []client.Option{client.WithTLS(alice.ClientConfig(""))}},
	} {
		tokens = nil
		t.Setenv("COORD_TOKEN_FILE", tc.file)
		c, err := client.Dial(t.Context(), tc.target, tc.opts...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		_ = c.Close()
		mu.Lock()
		if tokens[0] != tc.token {
			t.Errorf("%s: the token was %q", name, tokens[0])
		}
		mu.Unlock()
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if c, err := client.Dial(ctx, "", client.WithInsecure()); err == nil { // plain text, to a node that requires TLS
		t.Error("WithInsecure did not win over COORD_CACERT")
		_ = c.Close()
	}
	t.Setenv("COORD_CERT", "")
	if _, err := client.Dial(t.Context(), ""); err == nil || !strings.Contains(err.Error(), "COORD_KEY is set without COORD_CERT") {
		t.Errorf("%v", err)
	}
}

func TestDialDoesNotPrintAMalformedToken(t *testing.T) {
	t.Setenv("COORD_ENDPOINTS", "no port")
	t.Setenv("COORD_TOKEN_FILE", "")
	t.Setenv("COORD_TOKEN", "hunter2 x")
	_, err := client.Dial(t.Context(), "")
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "COORD_TOKEN") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error that names only the variable", err)
	}
}
