package docs

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// The shell commands in docs/queues.md deliver a job to its script and set a retry policy.
func TestQueues(t *testing.T) {
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	examples, err := parseExamples(read(t, "docs/queues.md"))
	if err != nil || len(examples) != 2 {
		t.Fatalf("docs/queues.md has %d examples, error %v; want 2", len(examples), err)
	}
	node, dir := startNode(t)
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "resize.sh"), []byte("#!/bin/sh\necho resized $COORD_ELEMENT\n"), 0o700))
	t.Chdir(dir)
	outputs, err := runExamples(ctx, examples, "PATH="+dir+":"+os.Getenv("PATH"), "COORD_ENDPOINTS="+node.Client)
	testenv.Must(t, err)
	for i, want := range []string{"resized cat.png", "sent back to images"} {
		if !strings.Contains(outputs[i], want) {
			t.Errorf("%s\nprinted %q, want %q", examples[i].script, outputs[i], want)
		}
	}
}
