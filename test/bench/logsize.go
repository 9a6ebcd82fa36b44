package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"coordd.dev/test/daemons"
)

// A logSize says what a leader has added to the log since its start.
type logSize struct{ entries, commands int64 }

// logSizeOf reads the metrics of a leader. Entries alone could hide growth, because one has many commands.
func logSizeOf(ctx context.Context, leader *daemons.Node) (size logSize, err error) {
	text, err := fetch(ctx, http.DefaultClient, "http://"+leader.Admin+"/metrics")
	if err != nil {
		return size, err
	}
	for name, to := range map[string]*int64{"coord_raft_batch_commands_count": &size.entries, "coord_raft_batch_commands_sum": &size.commands} {
		_, rest, _ := strings.Cut(text, "\n"+name)
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
		if err != nil {
			return size, fmt.Errorf("read metric %s: %w", name, err)
		}
		*to = int64(n)
	}
	return size, nil
}

// logFiles has the bytes in each file of a node's log.
type logFiles map[string]int64

// logFilesOf reads the files, because they are allocated in advance and end with zeros.
func logFilesOf(n *daemons.Node) (logFiles, error) {
	paths, _ := filepath.Glob(filepath.Join(n.Data, "raft", "wal", "*.wal"))
	if len(paths) == 0 {
		return nil, fmt.Errorf("read the log: %s has none", n.Data)
	}
	files := logFiles{}
	for _, path := range paths {
		data, err := os.ReadFile(filepath.Clean(path))
		if err != nil {
			return nil, fmt.Errorf("read the log: %w", err)
		}
		files[path] = int64(len(bytes.TrimRight(data, "\x00")))
	}
	return files, nil
}

func (f logFiles) bytesSince(before logFiles) (n int64) {
	for path, size := range f {
		n += size - before[path]
	}
	return n
}
