package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
)

// A token file that does not exist, and a token that would be sent in plain text, are usage errors. 0.0.0.0 is no
// loopback address, but leads to this machine if the check fails.
func TestTokenFileIsNeeded(t *testing.T) {
	for _, c := range []struct {
		args    []string
		environ []string
		want    string
	}{
		{[]string{"--token-file", "/none", "get", "locks"}, nil, "open /none"},
		{[]string{"get", "locks"}, []string{"COORD_TOKEN_FILE=/none"}, "open /none"},
		{[]string{"--token-file", "/none", "--insecure-allow-remote", "--endpoints", "0.0.0.0:1", "get", "locks"}, nil, "a token must not be sent there without TLS"},
	} {
		var out, errs bytes.Buffer
		if code := execute(t.Context(), c.args, nil, &out, &errs, c.environ); code != app.ExitUsage || !strings.Contains(errs.String(), c.want) {
			t.Errorf("%v: exit code %d: %s", c.args, code, &errs)
		}
	}
}

// A tokenNode reports the authorization header of each listing.
type tokenNode struct {
	coordv1.UnimplementedInspectServiceServer
	headers chan string
}

func (n tokenNode) ListObjects(ctx context.Context, _ *coordv1.ListObjectsRequest) (*coordv1.ListObjectsResponse, error) {
	n.headers <- strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ",")
	return new(coordv1.ListObjectsResponse), nil
}

func TestTokenSources(t *testing.T) {
	node := tokenNode{headers: make(chan string, 100)}
	address := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterInspectServiceServer(s, node) })
	jwt := "eyJ9." + base64.RawURLEncoding.EncodeToString([]byte(`{"iat":1,"exp":301}`)) + ".hunter2"
	github := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer hunter2" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprintf(w, `{"value": %q}`, jwt)
	}))
	defer github.Close()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("from-file"), 0o600); err != nil {
		t.Fatal(err)
	}
	job := "COORD_TOKEN_AUDIENCE=a ACTIONS_ID_TOKEN_REQUEST_TOKEN=hunter2 ACTIONS_ID_TOKEN_REQUEST_URL=" + github.URL
	remote := strings.NewReplacer("127.0.0.1", "0.0.0.0") // not a loopback address, but it leads to the same server
	for _, c := range []struct {
		args, environ string
		code          int
		want          string // the token that the node receives, or a part of the error
	}{
		{"get locks", job, 0, jwt},
		{"get locks", job + " COORD_TOKEN=hunter2", 0, "hunter2"},
		{"get locks", job + " COORD_TOKEN=hunter2 COORD_TOKEN_FILE=" + file, 0, "from-file"},
		{"get locks --token-file " + file, "COORD_TOKEN=hunter2 COORD_TOKEN_FILE=/none", 0, "from-file"},
		{"get locks", "COORD_TOKEN=hunter2ø", app.ExitUsage, "COORD_TOKEN does not contain a token"},
		{"get locks", "COORD_TOKEN_FILE=" + jwt, app.ExitUsage, "pass it in COORD_TOKEN"},
		{"get locks", "COORD_TOKEN_AUDIENCE=a", app.ExitUsage, "id-token: write"},
		{"get locks", job + " ACTIONS_ID_TOKEN_REQUEST_TOKEN=wrong", app.ExitRefused, "HTTP status 403"},
		{"lock a -- true", job + " ACTIONS_ID_TOKEN_REQUEST_TOKEN=wrong", app.ExitCoordctl, "HTTP status 403"},
		{"get locks", remote.Replace(job), app.ExitUsage, "not an HTTPS URL"},
		{"get locks --insecure-allow-remote --endpoints " + remote.Replace(address), job, app.ExitUsage, "without TLS"},
		{"get locks --insecure-allow-remote --endpoints " + remote.Replace(address), "COORD_TOKEN=hunter2", app.ExitUsage, "without TLS"},
	} {
		var out bytes.Buffer
		code := execute(t.Context(), strings.Fields("--timeout 1m "+c.args), nil, &out, &out, strings.Fields(c.environ+" COORD_ENDPOINTS="+address))
		if code != c.code || strings.Contains(out.String(), "hunter2") || code != 0 && !strings.Contains(out.String(), c.want) {
			t.Fatalf("%+v: exit code %d: %s", c, code, &out)
		}
		if code == 0 {
			if got := <-node.headers; got != "Bearer "+c.want {
				t.Errorf("%+v: the node received %q", c, got)
			}
		}
	}
}
