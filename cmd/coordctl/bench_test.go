package main

import (
	"bytes"
	"encoding/json"
	"net"
	"testing"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// Without a cluster there is no result.
func TestBenchWithoutCluster(t *testing.T) {
	testenv.System(t)
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	var out, errs bytes.Buffer
	code := execute(t.Context(), []string{"--endpoints", mute.Addr().String(), "--timeout", "100ms", "bench", "-o", "json"}, nil, &out, &errs, nil)
	if code != app.ExitUnavailable || out.Len() > 0 || !json.Valid(errs.Bytes()) {
		t.Errorf("exit code %d: %s%s", code, &out, &errs)
	}
}
