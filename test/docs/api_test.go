package docs

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/daemons"
)

// testLimit is the test timeout. It is generous because the first run has to build grpcurl.
const testLimit = 8 * time.Minute

// An example is a shell code block in a document, together with the expected output that follows it.
type example struct {
	line   int
	script string
	output string // "..." stands for any text; empty if the document does not show the output
}

// parseExamples returns the examples in a document.
func parseExamples(text string) (examples []example, err error) {
	page, err := markdown.Parse("page", text)
	if err != nil {
		return nil, err
	}
	for i, b := range page.Blocks {
		switch code := strings.TrimSuffix(b.Code, "\n"); {
		case b.Language == "":
			return nil, fmt.Errorf("line %d: the block has no language", b.Line)
		case b.Language == "sh":
			examples = append(examples, example{line: b.Line, script: code})
		case b.Adjacent && page.Blocks[i-1].Language == "sh":
			examples[len(examples)-1].output = code
		}
	}
	return examples, nil
}

// matches reports whether output matches the output shown in the document. It ignores
// whitespace, which protojson deliberately randomizes.
func (e *example) matches(output string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(squeeze(e.output)), `\.\.\.`, `.*`)
	return e.output == "" || regexp.MustCompile("^"+pattern+"$").MatchString(squeeze(output))
}

// squeeze removes all whitespace.
func squeeze(s string) string { return strings.Join(strings.Fields(s), "") }

// runExamples runs all examples in one shell, because they share variables. It returns the output of each.
func runExamples(ctx context.Context, examples []example, env ...string) ([]string, error) {
	const separator = "@@ next example"
	var script strings.Builder
	script.WriteString("set -euo pipefail\n")
	for _, e := range examples {
		fmt.Fprintf(&script, "echo; echo '%s'\n%s\n", separator, e.script)
	}
	shell := exec.CommandContext(ctx, "bash", "-c", script.String())
	shell.Env = append(os.Environ(), env...)
	var stdout, stderr bytes.Buffer
	shell.Stdout, shell.Stderr = &stdout, &stderr
	err := shell.Run()
	outputs := strings.Split(stdout.String(), separator+"\n")[1:]
	if err != nil {
		return outputs, fmt.Errorf("run the example at line %d: %w\n%s", examples[max(0, len(outputs)-1)].line, err, &stderr)
	}
	return outputs, nil
}

// The shell commands in docs/api.md, examples/curl/README.md, docs/cron.md and docs/recipes.md work with a real coordd.
func TestCommands(t *testing.T) {
	testenv.Needs(t, "curl")
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	node, dir := startNode(t)
	t.Run("api", func(t *testing.T) { testAPI(ctx, t, node, "docs/api.md", 4, os.Getenv("PATH")) })
	t.Run("curl", func(t *testing.T) {
		build := exec.CommandContext(ctx, "../../tools/build", "grpcurl")
		build.Stderr = t.Output()
		grpcurl, err := build.Output()
		if err != nil {
			t.Fatalf("build grpcurl: %v", err)
		}
		testAPI(ctx, t, node, "examples/curl/README.md", 16, filepath.Dir(string(grpcurl))+":"+os.Getenv("PATH"))
	})
	t.Run("cron", func(t *testing.T) { testCron(ctx, t, dir, node.Client) })
	t.Run("recipes", func(t *testing.T) { testRecipes(ctx, t, dir, node.Client) })
}

// startNode starts a real coordd that runs until the test ends. It also returns a directory containing coordctl.
func startNode(t *testing.T) (node *daemons.Node, dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := os.Symlink(daemons.BuildForTest(t, daemons.CoordctlPackage), filepath.Join(dir, "coordctl")); err != nil {
		t.Fatal(err)
	}
	return daemons.StartForTest(t, 1).Nodes()[0], dir
}

// testAPI checks that a page has at least the given number of examples, and that each prints the documented output.
func testAPI(ctx context.Context, t *testing.T, n *daemons.Node, page string, atLeast int, path string) {
	t.Helper()
	examples, err := parseExamples(read(t, page))
	if err != nil || len(examples) < atLeast {
		t.Fatalf("%s has %d examples, error %v", page, len(examples), err)
	}
	outputs, err := runExamples(ctx, examples, "HTTP=http://"+n.Client, "GRPC="+n.Client, "PATH="+path)
	if err != nil {
		t.Error(err)
	}
	for i, e := range examples[:len(outputs)] {
		if !e.matches(outputs[i]) {
			t.Errorf("%s:%d:\n%s\nprints\n%s\nbut the page shows\n%s", page, e.line, e.script, outputs[i], e.output)
		}
	}
}

// testAPI must detect examples that fail or print unexpected output.
func TestExamplesAreChecked(t *testing.T) {
	const text = "text\n```sh\necho '{\"a\":  \"b\"}'\n```\n\n```json\n{\"a\": \"...\"}\n```\n\n" +
		"```sh\necho c\n```\nno output is shown\n\n```json\nnot the output of an example\n```\n```sh\nfalse\n```\n"
	examples, err := parseExamples(text)
	if err != nil || len(examples) != 3 {
		t.Fatalf("parseExamples returned %+v, %v; want three examples", examples, err)
	}
	outputs, err := runExamples(t.Context(), examples)
	if err == nil || !strings.Contains(err.Error(), "line 19") {
		t.Errorf("the example at line 19 fails, but runExamples returned the error %v", err)
	}
	if len(outputs) != 3 || !examples[0].matches(outputs[0]) || !examples[1].matches("c") || examples[1].output != "" {
		t.Errorf("the examples %+v have printed %q", examples, outputs)
	}
	if examples[0].matches(`{"a": 1}`) || examples[0].matches(outputs[0]+"more") {
		t.Error("matches accepts the wrong output")
	}
	if _, err := parseExamples("```\nx\n```\n"); err == nil {
		t.Error("parseExamples accepts a block without a language")
	}
}
