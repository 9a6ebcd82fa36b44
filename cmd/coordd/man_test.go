package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/cmd/internal/cmdline/manpage/manpagetest"
	"coordd.dev/internal/testenv"
)

func TestManualPages(t *testing.T) {
	testenv.Needs(t, "man", "lexgrog")
	dir := t.TempDir()
	var stderr strings.Builder
	if code := execute(nil, []string{"coordd", "man", dir}, nil, &stderr, &stderr); code != 0 {
		t.Fatalf("exit code %d: %s", code, &stderr)
	}
	manpagetest.Check(t, rootCommand("coordd", nil), dir)

	// The same page is made on every machine.
	page, err := os.ReadFile(filepath.Join(dir, "coordd.8"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "(default: the host name)") {
		t.Error("the page has the name of this machine as the default of --name")
	}
}
