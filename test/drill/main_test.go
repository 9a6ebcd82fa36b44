package drill

import (
	"flag"
	"sync"
	"testing"

	"coordd.dev/test/bench/latency"
)

var (
	full     = flag.Bool("full", false, "run the drills")
	engine   = flag.String("engine", "raft", "the `engine` of TestOperations and TestIdentity: raft or etcd")
	expiries = flag.Int("expiries", 30, "the `number` of token lifetimes in TestIdentity; at least 3")
)

func TestMain(m *testing.M) {
	latency.Main()
	m.Run()
}

func skipUnlessFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("run make drill")
	}
}

// busy is held by the drills that need most of a small machine.
var busy sync.Mutex

// runBesideIdentity runs t in parallel with TestIdentity, which mostly waits, but not with any other drill.
func runBesideIdentity(t *testing.T) {
	t.Parallel()
	busy.Lock()
	t.Cleanup(busy.Unlock)
}
