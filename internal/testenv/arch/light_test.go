package arch

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// lightModules are the modules that a program gets when it imports the client, the fence or the API. Each of
// them is a burden for every user, so a new one needs a good reason.
var lightModules = []string{
	"github.com/cenkalti/backoff/v5",    // pauses between attempts to connect
	"github.com/cespare/xxhash/v2",      // otel: hashes attributes
	"github.com/go-logr/logr",           // otel: its own log
	"github.com/go-logr/stdr",           // otel: the default output of that log
	"github.com/planetscale/vtprotobuf", // helpers of the generated codec; grpc requires the same version
	"go.opentelemetry.io/auto/sdk",      // otel: lets an agent trace a program that has no SDK
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc", // spans and durations of the calls
	"go.opentelemetry.io/otel",                  // the API: traces go from the program through the cluster
	"go.opentelemetry.io/otel/log",              // otel: only types
	"go.opentelemetry.io/otel/metric",           // the API
	"go.opentelemetry.io/otel/trace",            // the API
	"golang.org/x/net",                          // of grpc
	"golang.org/x/sys",                          // of grpc
	"golang.org/x/text",                         // of grpc
	"golang.org/x/time",                         // client.Limit is its rate.Limit
	"google.golang.org/genproto/googleapis/rpc", // ErrorInfo
	"google.golang.org/grpc",
	"google.golang.org/protobuf",
}

func TestClientIsLight(t *testing.T) {
	for _, m := range modulesOf(t, "./client/...", "./api/...") {
		if !slices.Contains(lightModules, m) {
			t.Errorf("programs that import client or api get the module %s", m)
		}
	}
}

// The client-only module has its own go.mod. `make test-packages` checks that the versions in it are new enough.
func TestClientModuleRequiresImports(t *testing.T) {
	const file = "cmd/internal/clientmodule/client.mod"
	requirements, err := os.ReadFile("../../../" + file)
	testenv.Must(t, err)
	providers := map[string]string{} // the other modules, by package; go list prints a package after its imports
	for _, p := range list(t, "-deps", "./client/...", "./api/...") {
		if p.Standard {
			continue
		}
		if p.Module.Path+"/" != module {
			providers[p.ImportPath] = p.Module.Path
			continue
		}
		for _, imported := range p.Imports {
			if m := providers[imported]; m != "" && !strings.Contains(string(requirements), "\t"+m+" ") {
				t.Errorf("%s imports %s, but %s does not require %s", p.relativePath(), imported, file, m)
			}
		}
	}
}

// coordctl may use more modules, but no engine.
func TestCommandLineHasNoEngine(t *testing.T) {
	for _, m := range modulesOf(t, "./cmd/coordctl") {
		if strings.HasPrefix(m, "go.etcd.io/") || strings.HasPrefix(m, "github.com/hashicorp/") {
			t.Errorf("coordctl depends on %s", m)
		}
	}
}

// coordd compiles with the tag noetcd, and then contains nothing of etcd except bbolt, which raft-wal needs too.
func TestWithoutEtcd(t *testing.T) {
	testenv.System(t) // it compiles coordd once more
	const etcd = "go.etcd.io/etcd/"
	has := func(m string) bool { return strings.HasPrefix(m, etcd) }
	if m := modulesOf(t, "-export", testenv.TagsFlag("noetcd"), "./cmd/coordd"); slices.ContainsFunc(m, has) {
		t.Errorf("with the tag noetcd, coordd still depends on etcd: %v", m)
	}
	if !slices.ContainsFunc(modulesOf(t, "./cmd/coordd"), has) {
		t.Error("without the tag noetcd, coordd does not depend on etcd either")
	}
}

// The list of modules includes the engines where they are used, so that TestClientIsLight can fail.
func TestModulesAreSeen(t *testing.T) {
	modules := modulesOf(t, "./raftstore/...")
	for _, m := range []string{"github.com/hashicorp/raft", "go.etcd.io/etcd/client/v3"} {
		if !slices.Contains(modules, m) {
			t.Errorf("the module %s of raftstore is not listed", m)
		}
	}
}

// modulesOf returns the other modules on which packages depend.
func modulesOf(t *testing.T, patterns ...string) []string {
	t.Helper()
	var modules []string
	for _, p := range list(t, append([]string{"-deps"}, patterns...)...) {
		if p.Module != nil && p.Module.Path+"/" != module && !slices.Contains(modules, p.Module.Path) {
			modules = append(modules, p.Module.Path)
		}
	}
	return modules
}

// sdks are modules that decide where telemetry goes. That is a decision of the commands, so all other packages
// use only the API of OpenTelemetry.
var sdks = []string{
	"go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters", "go.opentelemetry.io/contrib/exporters",
	"go.opentelemetry.io/proto", "github.com/prometheus/",
}

// sdkUsers are the packages that may import an SDK. Tests may import one too.
var sdkUsers = []string{"internal/node", "examples/sagaorchestrated", "internal/testenv/otlp"}

func TestSDKInCommandsOnly(t *testing.T) {
	seen := false
	for _, p := range list(t, allModules...) {
		faults := ofSDK(p)
		seen = seen || len(faults) > 0
		for _, fault := range faults {
			if !slices.Contains(sdkUsers, p.relativePath()) {
				t.Error(fault)
			}
		}
	}
	if !seen {
		t.Error("no package imports an SDK, so this test cannot fail")
	}
}

// ofSDK returns the imports of p that only commands may have.
func ofSDK(p listed) (faults []string) {
	for _, imported := range p.Imports {
		if slices.ContainsFunc(sdks, func(prefix string) bool { return strings.HasPrefix(imported, prefix) }) {
			faults = append(faults, fmt.Sprintf("%s imports %s, which is for the commands", p.relativePath(), imported))
		}
	}
	return faults
}
