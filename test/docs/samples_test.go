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
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/postgres"
)

// testHeader turns a test function from the manual into a file.
const testHeader = `package main; import ("testing"; "testing/synctest"; "coordd.dev/coordtest");`

// goSamples returns the Go samples from the manual and the client's package documentation. Complete
// files and tests are keyed by file name. Function bodies and declarations are keyed by page and position, such
// as "docs/go.md 2". The last two parts of docs/recipes.md are omitted because examples/recipes/go
// tests them.
func goSamples(t *testing.T) (files, functions map[string]string) {
	t.Helper()
	files, functions = map[string]string{}, map[string]string{}
	for _, page := range []string{"README.md", "docs/go.md", "docs/semantics.md", "docs/queues.md", "docs/services.md", "docs/shards.md", "docs/recipes.md"} {
		parsed := readPage(t, page)
		blocks := parsed.Code("go")
		if page == "docs/recipes.md" {
			blocks = blocks[:slices.Index(blocks, parsed.Section(t, "Go, Python and TypeScript side by side").First(t, "go"))]
		}
		for i, block := range blocks {
			if name := goFile.FindStringSubmatch(block); name != nil {
				files[name[1]] = block
			} else if strings.HasPrefix(block, "func Test") {
				files[fmt.Sprintf("sample%d_test.go", len(files))] = testHeader + block
			} else {
				functions[fmt.Sprint(page, " ", i+1)] = block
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

// Each sample receives SIGTERM while it is working. It must wait for the work to stop and leave no
// session behind.
func TestSamplesShutDownGracefully(t *testing.T) {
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
	source := read(t, "test/docs/testdata/samples.go.txt")
	for name, text := range functions {
		if strings.HasPrefix(text, "func ") || strings.HasPrefix(text, "type ") {
			source += text
			delete(functions, name)
			continue
		}
		if strings.Contains(text, "file, ok := jobs.Recv()") { // README's second sample leaves the rest to the reader
			text += "return received(file, ok)\n"
		}
		source += fmt.Sprintf("func init() { samples[%q] = func() error {\n%s} }\n", name, text)
	}
	program := buildProgram(ctx, t, map[string]string{"main.go": source})
	node, _ := startNode(t)
	c, err := client.Dial(ctx, node.Client, client.WithTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	jobs := client.NewChan[string](c, "images", 100)
	jobs.Send("cat.png")
	client.NewChan[string](c, "scans", 100).Send("page.png") // for the Select sample
	for name, text := range functions {
		sample := exec.CommandContext(ctx, program, name, db.URL())
		sample.Env = append(os.Environ(), "COORD_ENDPOINTS="+node.Client)
		want := "the work has ended"
		if strings.Contains(text, "WithGrace") || strings.Contains(text, ".Work(") || strings.Contains(text, "NewFlight") {
			want += " with <nil>"
		}
		if log, err := stopAt(sample, "working"); err != nil || !strings.Contains(log, want) {
			t.Errorf("%s ended with %v, and must log %q:\n%s", name, err, want, log)
		}
		sessions, err := exec.CommandContext(ctx, filepath.Join(filepath.Dir(program), "coordctl"), "--endpoints", node.Client, "--timeout", "1m", "get", "sessions", "-o", "json").Output()
		if err != nil || strings.Count(string(sessions), `"id"`) != 1 {
			t.Errorf("after %s, only this test may have a session; error %v:\n%s", name, err, sessions)
		}
	}
	if jobs.Len() != 0 || len(functions) < 16 {
		t.Errorf("after %d samples, %d jobs are left", len(functions), jobs.Len())
	}
}
