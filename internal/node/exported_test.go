package node_test

import (
	"context"
	"log/slog"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/node"
	"coordd.dev/internal/testenv"
)

// The steps of the package documentation are all that another package needs to run a whole node.
func TestNodeRunsInsideAnotherPackage(t *testing.T) {
	testenv.System(t)
	cfg := node.Config{
		Name: "n1", DataDir: t.TempDir(), Engine: node.EngineRaft, LogFormat: "text", DiskStallLimit: testenv.Patience,
		ListenClient: "127.0.0.1:0", ListenPeer: "127.0.0.1:0", ListenAdmin: "127.0.0.1:0",
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	ports, err := cfg.Listen()
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close()
	n, err := node.New(cfg, ports, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), testenv.Patience)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-ended:
		t.Fatalf("the node ended before it was ready: %v", err)
	}
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	c, err := client.Dial(ctx, ports.Client.Addr().String(), client.WithTTL(testenv.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Mutex("m").LockContext(ctx); err != nil {
		t.Error(err)
	}
}
