package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"

	"coordd.dev/internal/server/redact"
	"coordd.dev/internal/server/rights"
)

const (
	maxRecentBytes = 1 << 20 // memory limit of a logRing; a typical line is about 200 bytes
	maxRecentLine  = 8 << 10
)

// A logRing keeps the most recent 1 MiB of a node's log in memory for CollectDebug. It records at the info
// level even if the node logs only errors. The zero value is an empty ring.
type logRing struct {
	mu    sync.Mutex
	lines [][]byte // JSON, oldest first
	bytes int
}

// tee returns a logger that also writes to the ring.
func (l *logRing) tee(logger *slog.Logger) *slog.Logger {
	own := slog.NewJSONHandler(l, &slog.HandlerOptions{ReplaceAttr: formatAddress})
	return slog.New(slog.NewMultiHandler(logger.Handler(), own))
}

// Write implements io.Writer. slog calls it once for each line.
func (l *logRing) Write(line []byte) (int, error) {
	if len(line) > maxRecentLine {
		return len(line), nil // drop the line, because truncating it would produce invalid JSON
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, bytes.Clone(line))
	l.bytes += len(line)
	for l.bytes > maxRecentBytes {
		l.bytes -= len(l.lines[0])
		l.lines[0] = nil
		l.lines = l.lines[1:]
	}
	return len(line), nil
}

// text returns the lines in the format of slog.TextHandler, with secrets and names redacted.
func (l *logRing) text(r *redact.Redactor) []byte {
	l.mu.Lock()
	lines := append([][]byte(nil), l.lines...)
	l.mu.Unlock()
	var out bytes.Buffer
	for _, line := range lines {
		if err := writeLogLine(&out, line, r); err != nil {
			fmt.Fprintf(&out, "cannot parse log line: %v\n", err)
		}
	}
	return out.Bytes()
}

// writeLogLine converts one JSON line to text. Numbers and lists keep their JSON encoding.
func writeLogLine(out *bytes.Buffer, line []byte, r *redact.Redactor) error {
	d := json.NewDecoder(bytes.NewReader(line))
	if _, err := d.Token(); err != nil { // the opening brace
		return err
	}
	aboutCredentials := false
	for separator := ""; d.More(); separator = " " {
		key, err := d.Token()
		if err != nil {
			return err
		}
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return err
		}
		value := string(raw)
		if err := json.Unmarshal(raw, &value); err != nil {
			value = r.Secrets(string(raw))
		}
		switch {
		case key == slog.TimeKey, key == slog.LevelKey:
		case key == slog.MessageKey:
			aboutCredentials = value == rights.LogUnreadable || value == rights.LogInvalid
			value = r.Text(value)
		case key == "client" && strings.Contains(value, " "), // a principal or a host, as opposed to this node's address
			key == "principal", key == "detail", // the detail of a usage warning names a client in free text
			key == "err" && aboutCredentials: // the error can quote the credentials file
			value = r.Name(value)
		default:
			value = r.Text(value)
		}
		if value == "" || strings.ContainsFunc(value, func(c rune) bool { return c <= ' ' || c == '"' || c == '=' }) {
			value = strconv.Quote(value)
		}
		fmt.Fprintf(out, "%s%s=%s", separator, key, value)
	}
	out.WriteByte('\n')
	return nil
}
