package docs

import (
	"go/build"
	"go/importer"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	_ "golang.org/x/sync/errgroup" // so that the imported sources are those of the version in go.mod
	_ "golang.org/x/sync/semaphore"
	_ "golang.org/x/sync/singleflight"
)

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile("(?m)^#+ (.*)$")
	code    = regexp.MustCompile("(?s)\n```.*?\n```")
	cited   = regexp.MustCompile(`\b(?:(?:test/)?docs/[a-z/]+\.md|(?:clients/|examples/|raftstore/hraft/)?[A-Z]{4,}\.md)\b`)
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

// anchors returns the names under which the headings of a document can be linked.
func anchors(text string) map[string]bool {
	names := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(m[1])), " ", "-")
		names[regexp.MustCompile(`[^\w-]`).ReplaceAllString(name, "")] = true
	}
	return names
}

// Every link in a document leads to a file and a heading that exist.
func TestLinks(t *testing.T) {
	var links int
	for _, file := range tracked(t, "*.md") {
		text := code.ReplaceAllString(read(t, file), "")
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
			} else if anchor != "" && !anchors(read(t, path))[anchor] {
				t.Errorf("%s links to %s, but the page has no such heading", file, m[1])
			}
		}
	}
	if links < 50 {
		t.Errorf("only %d links were found", links)
	}
}

// Every document that the code names exists.
func TestCitedDocuments(t *testing.T) {
	var documents int
	const exceptMadeUp = ":!deploy/packages/documents_test.go" // it writes documents of its own
	for _, file := range tracked(t, "*.go", "*.proto", "Makefile", ".ci/*", "*.yml", "*.txtar", exceptMadeUp) {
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

// The figures that README.md repeats are those of docs/performance.md.
func TestHeadlineFigures(t *testing.T) {
	number := regexp.MustCompile(`\d+(?:[,.]\d+)*`)
	measured := number.FindAllString(read(t, "docs/performance.md"), -1)
	_, section, _ := strings.Cut(read(t, "README.md"), "\n## Speed\n")
	section, _, _ = strings.Cut(section, "\n## ")
	figures := number.FindAllString(section, -1)
	if len(figures) < 3 {
		t.Errorf("README.md has only the figures %q", figures)
	}
	for _, figure := range figures {
		if !slices.Contains(measured, figure) {
			t.Errorf("README.md has the figure %s, but docs/performance.md does not", figure)
		}
	}
}

// examples/README.md has one section for each example program.
func TestPatterns(t *testing.T) {
	page := read(t, "examples/README.md")
	var described []string
	for _, m := range regexp.MustCompile("(?m)^## .*\n\n`go run ./examples/([a-z]+)`$").FindAllStringSubmatch(page, -1) {
		described = append(described, m[1])
	}
	mains, err := filepath.Glob("../../examples/*/main.go")
	if err != nil {
		t.Fatal(err)
	}
	var examples []string
	for _, main := range mains {
		examples = append(examples, filepath.Base(filepath.Dir(main)))
	}
	slices.Sort(described)
	if len(examples) < 10 || !slices.Equal(described, examples) {
		t.Errorf("examples/README.md describes %q, but the examples are %q", described, examples)
	}
	if sections := regexp.MustCompile("(?m)^## ").FindAllString(page, -1); len(sections) != len(examples) {
		t.Errorf("examples/README.md has %d sections for %d examples", len(sections), len(examples))
	}
}

// test/docs/sync.md has one row for each exported name of the packages sync, x/sync and x/time/rate. It names the
// counterpart in coordd, and says how that differs. docs/go.md has each name that differs.
func TestSyncTableIsComplete(t *testing.T) {
	row := regexp.MustCompile("(?m)^\\| `([^`]+)` \\| (.*) \\| (\\w+) \\| (.*) \\|$")
	_, differences, _ := strings.Cut(read(t, "docs/go.md"), "\n## Differences from sync\n")
	var rows []string
	for _, m := range row.FindAllStringSubmatch(read(t, "test/docs/sync.md"), -1) {
		name, counterpart, comparison, reason := m[1], m[2], m[3], m[4]
		rows = append(rows, name)
		switch {
		case !slices.Contains([]string{"same", "different", "absent"}, comparison):
			t.Errorf("test/docs/sync.md compares %s as %q, want same, different or absent", name, comparison)
		case comparison != "absent" && !strings.Contains(counterpart, "`"):
			t.Errorf("test/docs/sync.md says that %s is %s, but names no counterpart", name, comparison)
		case comparison != "same" && reason == "":
			t.Errorf("test/docs/sync.md says that %s is %s, but gives no reason", name, comparison)
		case comparison == "different" && !strings.Contains(differences, "`"+name+"`"):
			t.Errorf("test/docs/sync.md says that %s is different, but docs/go.md does not", name)
		}
	}
	if build.Default.GOROOT == "" { // a test that was built with -trimpath does not know it
		goroot, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
		if err != nil {
			t.Fatal(err)
		}
		build.Default.GOROOT = strings.TrimSpace(string(goroot))
	}
	var want []string
	imports := importer.ForCompiler(token.NewFileSet(), "source", nil)
	for _, path := range []string{
		"sync", "golang.org/x/sync/semaphore", "golang.org/x/sync/errgroup", "golang.org/x/sync/singleflight",
		"golang.org/x/time/rate",
	} {
		p, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, exported(p)...)
	}
	if len(want) < 60 {
		t.Fatalf("only %d exported names were found", len(want))
	}
	for _, name := range want {
		if !slices.Contains(rows, name) {
			t.Errorf("test/docs/sync.md has no row for %s", name)
		}
	}
	if len(rows) != len(want) {
		t.Errorf("test/docs/sync.md has %d rows for %d exported names", len(rows), len(want))
	}
}

// exported returns all names that a package exports, with the exported methods and fields of its types.
func exported(p *types.Package) (names []string) {
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		full := p.Name() + "." + name
		names = append(names, full)
		if t, ok := o.(*types.TypeName); ok {
			for _, member := range members(t.Type()) {
				names = append(names, full+"."+member)
			}
		}
	}
	return names
}

// members returns the exported methods and fields of a type.
func members(t types.Type) (names []string) {
	methods := types.NewMethodSet(types.NewPointer(t))
	if types.IsInterface(t) {
		methods = types.NewMethodSet(t)
	}
	for i := range methods.Len() {
		if m := methods.At(i).Obj(); m.Exported() {
			names = append(names, m.Name())
		}
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for i := range s.NumFields() {
			if f := s.Field(i); f.Exported() {
				names = append(names, f.Name())
			}
		}
	}
	return names
}
