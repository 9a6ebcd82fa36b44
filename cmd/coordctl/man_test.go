package main

import (
	"strings"
	"testing"

	"coordd.dev/cmd/internal/cmdline/manpage/manpagetest"
)

func TestManualPages(t *testing.T) {
	dir := t.TempDir()
	var stderr strings.Builder
	if code := execute(t.Context(), []string{"man", dir}, nil, &stderr, &stderr, nil); code != 0 {
		t.Fatalf("exit code %d: %s", code, &stderr)
	}
	manpagetest.Check(t, rootCommandOfTest(), dir)
}
