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
	maxRecentBytes = 1 << 20 // memory of a logRing; a line has some 200 bytes
	maxRecentLine  = 8 << 10
)

// A logRing keeps the last lines of a node's log in memory, at most 1 MiB, for CollectDebug. It has the
// level info even if the node logs only errors. The zero logRing is empty.
type logRing struct {
	mu    sync.Mutex
	lines [][]byte // JSON, the oldest first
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
		return len(line), nil // it would not be JSON any more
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

// text returns the lines as slog.TextHandler writes them, without secrets and names.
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

// writeLogLine writes one line. The value of a number or a list stays as it is in JSON.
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
		case key == "client" && strings.Contains(value, " "), // a principal or a host, and not the address of this node
			key == "principal", key == "detail", // the detail of a warning about usage names a client in free text
			key == "err" && aboutCredentials: // the error can quote the file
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
