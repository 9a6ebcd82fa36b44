package docs

import (
	"context"
	"errors"
	"fmt"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/postgres"
)

// goSamples returns the Go code of the manual and of the client's package documentation. Samples that are no
// whole files are functions, with names such as "docs/go.md 2".
func goSamples(t *testing.T) (files, functions map[string]string) {
	t.Helper()
	files, functions = map[string]string{}, map[string]string{}
	for _, page := range []string{"README.md", "docs/go.md", "docs/semantics.md", "docs/services.md"} {
		for i, block := range goBlock.FindAllStringSubmatch(read(t, page), -1) {
			if name := goFile.FindStringSubmatch(block[1]); name != nil {
				files[name[1]] = block[1]
			} else {
				functions[fmt.Sprint(page, " ", i+1)] = block[1]
			}
		}
	}
	source, err := parser.ParseFile(token.NewFileSet(), "", read(t, "client/doc.go"), parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	for i, block := range new(comment.Parser).Parse(source.Doc.Text()).Content {
		if code, ok := block.(*comment.Code); ok {
			functions[fmt.Sprint("client/doc.go ", i+1)] = code.Text
		}
	}
	return files, functions
}

// Each sample gets TERM in the middle of its work. It ends in order, and leaves nothing held.
func TestSamplesStopInOrder(t *testing.T) {
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	db, err := postgres.Start(ctx)
	if errors.Is(err, postgres.ErrNotInstalled) {
		testenv.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer db.Stop()

	_, functions := goSamples(t)
	source := read(t, "test/docs/testdata/samples.go.txt") + "\nvar samples = map[string]func() error{\n"
	for name, text := range functions {
		source += fmt.Sprintf("%q: func() error {\n%s},\n", name, text)
	}
	program := buildProgram(ctx, t, map[string]string{"main.go": source + "}\n"})
	node, _ := startNode(t)
	c, err := client.Dial(ctx, node.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	jobs := client.NewChan[string](c, "images", 100)
	jobs.Send("cat.png")
	for name := range functions {
		sample := exec.CommandContext(ctx, program, name, db.URL())
		sample.Env = append(os.Environ(), "COORD_ENDPOINTS="+node.Client)
		if log, err := stopAt(sample, "working"); err != nil || !strings.Contains(log, "working") {
			t.Errorf("%s ended with %v:\n%s", name, err, log)
		}
		held, err := exec.CommandContext(ctx, filepath.Join(filepath.Dir(program), "coordctl"), "--endpoints", node.Client, "--timeout", "1m", "get", "locks", "-o", "json").Output()
		if err != nil || strings.Contains(string(held), `"name"`) {
			t.Errorf("%s has left locks, error %v:\n%s", name, err, held)
		}
	}
	if d, err := c.Describe(ctx, client.KindSemaphore, "gpus"); err != nil || d.Held != 0 || jobs.Len() != 0 || len(functions) < 8 {
		t.Errorf("after %d samples, %d jobs are left, and the semaphore is %+v, error %v", len(functions), jobs.Len(), d, err)
	}
}
