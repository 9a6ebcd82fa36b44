package main

import (
	"context"
	"fmt"
	"net/http"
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
