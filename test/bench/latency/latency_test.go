package latency_test

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"coordd.dev/test/bench/latency"
)

func TestMain(m *testing.M) {
	latency.Main()
	os.Exit(m.Run())
}

// The test runs itself again under the delays. It checks only lower bounds, which hold on a busy machine too.
func TestDelays(t *testing.T) {
	cfg := latency.Config{RoundTrip: 100 * time.Millisecond, Sync: 150 * time.Millisecond, Dir: os.Getenv("LATENCY_TEST_DIR")}
	if cfg.Dir != "" {
		checkDelays(t, cfg)
		return
	}
	if err := latency.Check(); err != nil {
		t.Skip(err)
	}
	cfg.Dir = t.TempDir()
	t.Setenv("LATENCY_TEST_DIR", cfg.Dir)
	if out, err := latency.Command(t.Context(), cfg, os.Args[0], "-test.run=TestDelays").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if left, _ := os.ReadDir(cfg.Dir); len(left) > 0 {
		t.Errorf("%v was written to the disk", left)
	}
	failing := latency.Command(t.Context(), cfg, "sh", "-c", "exit 7")
	if err := failing.Run(); failing.ProcessState.ExitCode() != 7 {
		t.Errorf("a program that fails: %v, want code 7", err)
	}
}

func checkDelays(t *testing.T, cfg latency.Config) {
	t.Helper()
	opened := func(c io.Closer, err error) {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	opened(l, err)
	began := time.Now()
	opened(net.DialTimeout("tcp", l.Addr().String(), time.Minute))
	if took := time.Since(began); took < cfg.RoundTrip {
		t.Errorf("a handshake took %v", took)
	}
	f, err := os.Create(filepath.Join(cfg.Dir, "file"))
	opened(f, err)
	began = time.Now()
	if err := f.Sync(); err != nil || time.Since(began) < cfg.Sync {
		t.Errorf("a sync took %v: %v", time.Since(began), err)
	}
}
