package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
)

var (
	link  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	cited = regexp.MustCompile(`\b(?:(?:test/)?docs/[a-z/]+\.md|(?:clients/|examples/|raftstore/hraft/|test/bench/)?[A-Z]{4,}\.md)\b`)
)

// tracked returns the files of the repository that match one of the patterns.
func tracked(t *testing.T, patterns ...string) []string {
	t.Helper()
	list := exec.Command("git", append([]string{"ls-files", "--"}, patterns...)...)
	list.Dir = "../.."
	out, err := list.Output()
	if err != nil {
		t.Skipf("the sources are not in a git repository: %v", err)
	}
	return strings.Fields(string(out))
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func readPage(t *testing.T, file string) *markdown.Section {
	t.Helper()
	return markdown.Read(t, filepath.Join("../..", file))
}

// anchors returns the link anchors of a document's headings.
func anchors(page *markdown.Section) map[string]bool {
	names := map[string]bool{}
	for _, s := range page.Sections {
		name := strings.ReplaceAll(strings.ToLower(s.Title), " ", "-")
		names[regexp.MustCompile(`[^\w-]`).ReplaceAllString(name, "")] = true
	}
	return names
}

// Every link in a document leads to a file and a heading that exist.
func TestLinks(t *testing.T) {
	var links int
	for _, file := range tracked(t, "*.md") {
		text := readPage(t, file).Prose
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(target, "://") {
				continue
			}
			links++
			path := file
			if target != "" {
				path = filepath.Join(filepath.Dir(file), target)
			}
			if _, err := os.Stat(filepath.Join("../..", path)); err != nil {
				t.Errorf("%s links to %s, which does not exist", file, m[1])
			} else if anchor != "" && !anchors(readPage(t, path))[anchor] {
				t.Errorf("%s links to %s, but the page has no such heading", file, m[1])
			}
		}
	}
	if links < 50 {
		t.Errorf("only %d links were found", links)
	}
}

// Every document mentioned in the code exists.
func TestCitedDocuments(t *testing.T) {
	var documents int
	const exceptMadeUp = ":!deploy/packages/documents_test.go" // creates its own documents
	const exceptReleased = ":!test/compat/samples_test.go"     // refers to documents in past releases
	for _, file := range tracked(t, "*.go", "*.proto", "Makefile", ".ci/*", "*.yml", "*.txtar", exceptMadeUp, exceptReleased) {
		for _, name := range cited.FindAllString(read(t, file), -1) {
			documents++
			if _, err := os.Stat(filepath.Join("../..", name)); err != nil {
				t.Errorf("%s names %s, which does not exist", file, name)
			}
		}
	}
	if documents < 10 {
		t.Errorf("only %d names of documents were found", documents)
	}
}

// Users keep running the programs and alert rules of the previous release, so the pages and headings that these name
// must remain. The same holds for the current ones.
func TestReleasedLinks(t *testing.T) {
	testenv.Needs(t, "git")
	previous := regexp.MustCompile(`(?m)^## \d\S* \(commit (\w+)\)`).FindStringSubmatch(read(t, "CHANGELOG.md"))[1]
	// A reference counts if it is in a string literal other than a docstring, a runbook annotation or a systemd unit.
	const inMessage = `^[^/#]*("|runbook:|Documentation=).*[a-z]\.md`
	search := exec.CommandContext(t.Context(), "git", "grep", "-hE", "-e", inMessage, "--and", "--not", "-e", `"""`, "HEAD", previous)
	search.Args = append(search.Args, "--", "cmd", "internal", "client", "raftstore", "deploy/monitoring", "*.service", "clients/*/src/*", ":!*_test.go", ":!*.md")
	search.Dir = "../.."
	lines, err := search.Output()
	if err != nil {
		testenv.Missing(t, "search the releases in the git history: %v", err)
	}
	references := regexp.MustCompile(`\b(?:docs|doc/coordd)/([a-z]+\.md)(?:#([\w-]+))?`).FindAllStringSubmatch(string(lines), -1)
	for _, m := range references {
		if page := readPage(t, "docs/"+m[1]); m[2] != "" && !anchors(page)[m[2]] {
			t.Errorf("a message or alert links to %s, but the page has no such heading", m[0])
		}
	}
	if len(references) < 100 {
		t.Errorf("only %d references were found", len(references))
	}
}
