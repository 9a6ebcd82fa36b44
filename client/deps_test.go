package client_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// light lists what a program gets when it imports the client, besides the standard library and what
// gRPC and protobuf need.
var light = []string{
	"coordd.dev/api/",
	"coordd.dev/client",
	"coordd.dev/internal/certs",     // explains TLS errors
	"coordd.dev/internal/durable",   // used by certs to write files
	"coordd.dev/internal/endpoint",  // finds the cluster; shared with coordctl
	"coordd.dev/internal/failpoint", // used by durable; empty in an ordinary build
	"coordd.dev/internal/clientsession",
	"coordd.dev/internal/multistream", // carries the streams of many sessions
	"coordd.dev/internal/primitive",   // kinds of objects and their limits
	"coordd.dev/internal/telemetry",   // encodes trace contexts
	"github.com/cenkalti/backoff/v5",
	"github.com/cespare/xxhash/v2", // used by OpenTelemetry
	"github.com/go-logr/",          // used by OpenTelemetry
	"go.opentelemetry.io/auto/sdk", // used by OpenTelemetry, so that an agent can trace a program without an SDK
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc",
	"go.opentelemetry.io/otel", // only the API, not the SDK
	"google.golang.org/genproto/googleapis/rpc/",
	"google.golang.org/grpc",
	"google.golang.org/protobuf/",
	"golang.org/x/net/",
	"golang.org/x/sys/",
	"golang.org/x/text/",
	"golang.org/x/time/rate", // the type of a rate
	"github.com/golang/protobuf/",
}

// heavy lists packages that have a prefix in light, but must not be imported.
var heavy = []string{"go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters"}

// The client and the API stay small: they import no engine and no large library.
func TestDependencies(t *testing.T) {
	for _, pkg := range []string{"coordd.dev/client", "coordd.dev/client/fence", "coordd.dev/api/coord/v1"} {
		out, err := exec.Command("go", "list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}", pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		deps := strings.Fields(string(out))
		if !slices.Contains(deps, pkg) {
			t.Fatalf("%s has no dependencies: %q", pkg, out)
		}
		for _, dep := range deps {
			has := func(prefix string) bool { return strings.HasPrefix(dep, prefix) }
			if !slices.ContainsFunc(light, has) || slices.ContainsFunc(heavy, has) {
				t.Errorf("%s depends on %s", pkg, dep)
			}
		}
	}
}
