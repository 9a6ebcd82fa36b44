package arch

import (
	"testing"

	"coordd.dev/internal/testenv"
)

// Go takes the highest version that any module of a workspace names. Users get only the root module, so the
// tests would otherwise run with other libraries than theirs. The test also fails if the root module or one of
// its tests imports the module test or examples, which a user's go mod tidy could not find.
func TestWorkspaceHasVersionsOfRootModule(t *testing.T) {
	testenv.System(t) // it loads the whole module graph twice
	versions := func(gowork string) map[string]string {
		t.Setenv("GOWORK", gowork)
		found := map[string]string{}
		for _, p := range list(t, "-deps", "-test", "./...") {
			if p.Module != nil {
				found[p.Module.Path] = p.Module.Version
			}
		}
		return found
	}
	alone, together := versions("off"), versions("auto")
	if alone["google.golang.org/grpc"] == "" {
		t.Fatalf("gRPC is not among the modules %v", alone)
	}
	for path, version := range alone {
		if together[path] != version {
			t.Errorf("go.mod has %s %s, but the workspace uses %s; run go work sync", path, version, together[path])
		}
	}
}
