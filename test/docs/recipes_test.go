package docs

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The programs that the shell commands in docs/recipes.md run. Each is replaced by a stub that prints
// its name, its arguments and the lock that it holds.
var recipePrograms = []string{"migrate", "terraform", "report-server", "sync-payments.sh", "geocode.sh", "train.sh"}

// testRecipes checks that the shell commands in docs/recipes.md run their programs under the lock. dir
// must contain coordctl.
func testRecipes(ctx context.Context, t *testing.T, dir, endpoint string) {
	t.Helper()
	examples, err := parseExamples(read(t, "docs/recipes.md"))
	if err != nil || len(examples) != len(recipePrograms) {
		t.Fatalf("docs/recipes.md has %d commands, error %v; want one for each of %q", len(examples), err, recipePrograms)
	}
	for _, name := range recipePrograms {
		script := "#!/bin/sh\necho \"$(basename \"$0\") $* has $COORD_LOCK_KIND $COORD_LOCK_NAME\"\n"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	outputs, err := runExamples(ctx, examples, "PATH="+dir+":"+os.Getenv("PATH"), "COORD_ENDPOINTS="+endpoint, "DATABASE_URL=postgres://db")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{
		"migrate -path migrations -database postgres://db up has lock migrate/orders",
		"report-server  has election reports",
		"sync-payments.sh  has semaphore payments-api",
		"geocode.sh  has", // nothing
		"train.sh --gpus 0,1 has semaphore gpu/host-a",
		"terraform apply -lock=false has lock terraform/network",
	} {
		if got := strings.TrimSpace(outputs[i]); got != want {
			t.Errorf("%s\nprinted %q, want %q", examples[i].script, got, want)
		}
	}
}
