package node

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"coordd.dev/internal/server/redact"
	"coordd.dev/internal/server/rights"
)

// The ring has the last lines, also of a node that logs only errors, and its memory is bounded.
func TestLogRing(t *testing.T) {
	var ring logRing
	logger := ring.tee(slog.New(slog.DiscardHandler)).With("node", "n1")
	logger.Debug("too detailed")
	for range 10_000 {
		logger.Info("filler", "text", strings.Repeat("x", 500))
	}
	if ring.bytes > maxRecentBytes || len(ring.lines) < 1000 {
		t.Errorf("the ring has %d lines with %d bytes", len(ring.lines), ring.bytes)
	}
	r := redact.New(nil, false)
	r.AddNames("orders/42")
	logger.Warn("usage has reached 80% of a limit", "client", "cluster", "detail", "principal alice has 8 maps")
	logger.Info("console: revoke session", "principal", "alice")
	logger.Warn("rejected a client that exceeded its quota", "client", "principal alice", "times", 3)
	logger.Warn("try again", "err", errors.New(`lock orders/42: Post "http://me:pass@host": refused`), "from", "127.0.0.1:1")
	logger.Error(rights.LogInvalid, "err", errors.New("principals.alice: no such verb"))
	text := string(ring.text(r))
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for i, want := range []string{"times=3", "from=127.0.0.1:1", rights.LogInvalid} {
		if line := lines[len(lines)-3+i]; !strings.Contains(line, want) || !strings.HasPrefix(line, "time=") || !strings.Contains(line, "node=n1") {
			t.Errorf("line %q does not have %s", line, want)
		}
	}
	for _, secret := range []string{"alice", "orders", "pass@", "too detailed"} {
		if strings.Contains(text, secret) {
			t.Errorf("the text has %q: %s", secret, lines[len(lines)-3:])
		}
	}
}

// The settings are those in force, without passwords in addresses and without headers.
func TestDescribeSettings(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20abc123,x=def456")
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "https://me:pass789@collector:4317")
	t.Setenv("HTTPS_PROXY", "http://proxy-user:pass0@proxy:1")
	n := &Node{cfg: Config{Name: "n1", SnapshotEntries: 5, Etcd: EtcdConfig{Endpoints: []string{"http://root:pass1@etcd:2379"}}}}
	r := redact.New(nil, false)
	r.AddSecrets(n.secrets()...)
	text := string(asJSON(r, n.describeSettings()))
	for _, want := range []string{`"name": "n1"`, `"snapshot-entries": "5"`, "etcd:2379", "@collector:4317", `"HTTPS_PROXY": "(hidden)"`} {
		if !strings.Contains(text, want) {
			t.Errorf("%s is missing in %s", want, text)
		}
	}
	for _, secret := range []string{"abc123", "def456", "pass", "proxy-user"} {
		if strings.Contains(strings.ReplaceAll(text, "etcd-password-file", ""), secret) {
			t.Errorf("%s is in %s", secret, text)
		}
	}
	if got := r.Secrets("abc123 def456"); got != "(hidden) (hidden)" {
		t.Errorf("the headers are not known as secrets: %s", got)
	}
}
