package main

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"coordd.dev/test/overlay"
)

// A typeChecker checks packages with edits. For the packages that they import it uses the export data
// that the compiler has written, which makes it much faster than a build.
type typeChecker struct {
	root     string
	export   map[string]string   // files with export data, by import path
	files    map[string][]string // source files, by the directory of the package from the root
	fset     *token.FileSet
	importer types.Importer
}

func newTypeChecker(t *testing.T) *typeChecker {
	t.Helper()
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps",
		"-f", `{{.ImportPath}} {{.Export}} {{.Dir}} {{join .GoFiles ","}}`, "./test/sim", "./cmd/...", "./client/...")
	list.Dir = root
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	c := &typeChecker{root: root, export: map[string]string{}, files: map[string][]string{}, fset: token.NewFileSet()}
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), " ")
		if len(f) != 4 {
			continue // unsafe has no export data
		}
		c.export[f[0]] = f[1]
		if dir, err := filepath.Rel(root, f[2]); err == nil {
			c.files[filepath.ToSlash(dir)] = strings.Split(f[3], ",")
		}
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(c.export[path]) })
	return c
}

// check returns the first error in the packages that the edits change.
func (c *typeChecker) check(edits []overlay.Edit) error {
	texts, err := overlay.Apply(c.root, edits)
	if err != nil {
		return err
	}
	checked := map[string]bool{} // by directory
	for edited := range texts {
		dir := path.Dir(edited)
		if checked[dir] {
			continue
		}
		checked[dir] = true
		var files []*ast.File
		names := slices.Clone(c.files[dir])
		for file := range texts {
			if name := path.Base(file); path.Dir(file) == dir && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		for _, name := range names {
			var source any // nil makes the parser read the file
			if text, ok := texts[dir+"/"+name]; ok {
				source = text
			}
			f, err := parser.ParseFile(c.fset, filepath.Join(c.root, dir, name), source, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			files = append(files, f)
		}
		conf := types.Config{Importer: c.importer}
		if _, err := conf.Check("coordd.dev/"+dir, c.fset, files, nil); err != nil {
			return err
		}
	}
	return nil
}

// The text that each bug replaces still exists, and the code with the bug compiles. This test does not
// check that the bugs are caught: make planted does.
func TestBugsCanBePlanted(t *testing.T) {
	c := newTypeChecker(t)
	names := map[string]bool{}
	for _, b := range bugs() {
		if names[b.name] {
			t.Errorf("two bugs have the name %s", b.name)
		}
		names[b.name] = true
	}
	edits, err := combine(c.root, bugs())
	if err != nil {
		t.Fatal(err)
	}
	if err := c.check(edits); err != nil {
		t.Errorf("the build with all bugs: %v", err)
		for _, b := range bugs() { // find the bug that is wrong
			if err := c.check(b.overlay()); err != nil {
				t.Errorf("%s: %v", b.name, err)
			}
		}
	}
	wrong := overlay.Edit{File: "lock/lock.go", Old: "package lock\n", New: "package lock\n\nvar _ int = \"\"\n"}
	if c.check([]overlay.Edit{wrong}) == nil {
		t.Error("check found no error in code that does not compile")
	}
}

func TestCatchersExist(t *testing.T) {
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bugs() {
		pkg, test, _ := strings.Cut(b.catcher, " ")
		if pkg == simulation || pkg == clusterSimulation {
			continue
		}
		files, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			found = found || strings.Contains(string(text), "\nfunc "+test+"(t *testing.T) {")
		}
		if !found {
			t.Errorf("%s: the test %q that must catch the bug does not exist", b.name, b.catcher)
		}
	}
}

func TestChoose(t *testing.T) {
	all := []bug{{name: "a-1"}, {name: "a-2"}, {name: "b"}}
	for _, c := range []struct{ patterns, want string }{{"", "a-1 a-2 b"}, {"b a-*", "b a-1 a-2"}, {"a-2 a-*", "a-2 a-1"}, {"c", "error"}} {
		chosen, err := choose(all, strings.Fields(c.patterns))
		var got []string
		for _, b := range chosen {
			got = append(got, b.name)
		}
		if err != nil {
			got = []string{"error"}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("the patterns %q choose %q, want %q", c.patterns, got, c.want)
		}
	}
}
