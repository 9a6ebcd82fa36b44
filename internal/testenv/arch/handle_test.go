package arch

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// The machine's generic tables add seconds of compile time to each package that instantiates them; see machine.Handle.
func TestServerDoesNotInstantiateTables(t *testing.T) {
	testenv.System(t) // it compiles the node
	symbol := []byte("cow.(*Table[coordd.dev/internal/core.Object,coordd.dev/internal/core/machine.idleTimer]).Put")
	for _, p := range list(t, "-export", "./internal/core/machine", "./internal/server/...", "./internal/node/...", "./coordtest") {
		compiled, err := os.ReadFile(p.Export)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := bytes.Contains(compiled, symbol), strings.HasSuffix(p.ImportPath, "/machine"); got != want {
			t.Errorf("%s contains %s: %t, want %t; use machine.Handle outside the core", p.relativePath(), symbol, got, want)
		}
	}
}
