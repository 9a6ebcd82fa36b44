package node

import (
	"math"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"coordd.dev/internal/server/capacity"
)

func TestMemoryBudgetIsTheLowestLimit(t *testing.T) {
	unreadable := func() (uint64, error) { return 1, memlimit.ErrNoLimit }
	b := MemoryBudget{}.lower("unset", memlimit.Limit(math.MaxInt64)).lower("zero", memlimit.Limit(0)).lower("unreadable", unreadable)
	if b != (MemoryBudget{}) {
		t.Errorf("without a limit, the budget is %+v", b)
	}
	if b = b.lower("a", memlimit.Limit(200)).lower("b", memlimit.Limit(100)).lower("c", memlimit.Limit(300)); b != (MemoryBudget{100, "b"}) {
		t.Errorf("the budget is %+v", b)
	}
}

func TestTwoFullStatesFitTheBudget(t *testing.T) {
	for bytes := int64(256 << 20); bytes <= 1<<40; bytes *= 2 {
		b := MemoryBudget{Bytes: bytes}
		if l := b.limit(0); 2*l.Bytes+5*l.Reserve > b.runtimeLimit()-64<<20 {
			t.Errorf("%+v leaves too little of %d bytes for caches", l, b.runtimeLimit())
		}
	}
}

func TestEmbeddedEtcdFitsTheBudget(t *testing.T) {
	for bytes := int64(1 << 30); bytes <= 1<<40; bytes *= 2 {
		c := Config{Engine: EngineEtcd, Memory: MemoryBudget{Bytes: bytes}}
		if l := c.memoryLimit(); 2*l.Bytes+5*l.Reserve+c.Memory.etcdLog() > c.Memory.runtimeLimit()-192<<20 {
			t.Errorf("%+v leaves too little of %d bytes for etcd", l, bytes)
		}
	}
}

func TestGCPercent(t *testing.T) {
	for name, test := range map[string]struct {
		liveMiB, scannableMiB uint64
		want                  int
	}{"startup": {0, 0, 200}, "locks": {400, 350, 200}, "payloads": {500, 10, 50}, "both": {900, 300, 100}} {
		if got := gcPercent(test.liveMiB<<20, test.scannableMiB<<20); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}

func TestOnlyMemoryAndFilesLimitAFleet(t *testing.T) {
	const connection = capacity.ConnectionCost + capacity.TransportCost
	for bytes := int64(256 << 20); bytes <= 8<<30; bytes *= 2 {
		c := Config{Memory: MemoryBudget{Bytes: bytes}}
		fleet := int(c.memoryLimit().Bytes / (connection + capacity.StreamCost + capacity.SubstreamCost))
		if perHost := c.maxConnections(connection, 1<<20) * 7 / 8; min(perHost, c.perClient().Room) < fleet {
			t.Errorf("%d clients fit in %d MiB, but a host may have %d connections and %+v", fleet, bytes>>20, perHost, c.perClient())
		}
	}
}
