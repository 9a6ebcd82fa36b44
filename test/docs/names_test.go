package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// Every function, method and error mentioned in docs/go.md and docs/semantics.md exists.
func TestNamesInGoExist(t *testing.T) {
	exists := map[string]bool{}
	for _, pkg := range []string{"coordd.dev/client", "coordd.dev/client/fence", "coordd.dev/coordtest"} {
		for _, name := range exportedNames(t, pkg) {
			exists[name] = true
			for part := range strings.SplitSeq(name, ".") {
				exists[part] = true
			}
		}
	}
	// A name may be qualified by its package or by a variable from the samples.
	goName := regexp.MustCompile("`(?:(?:client|fence|c|cluster|hold|job|jobs)\\.)?([A-Z][a-z]\\w*(?:\\.[A-Z]\\w*)?)[`(\\[]")
	for _, page := range []string{"docs/go.md", "docs/semantics.md"} {
		names := goName.FindAllStringSubmatch(readPage(t, page).Prose, -1)
		if len(names) < 50 {
			t.Errorf("only %d names were found in %s", len(names), page)
		}
		for _, name := range names {
			if !exists[name[1]] {
				t.Errorf("%s names %s, which does not exist", page, name[1])
			}
		}
	}
}

// exportedNames returns the functions, variables, methods and fields that a package exports, such as Dial and
// Client.Close.
func exportedNames(t *testing.T, pkg string) (names []string) {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-f", "{{range .GoFiles}}{{$.Dir}}/{{.}}\n{{end}}", pkg)
	files, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	add := func(parts ...string) {
		if name := parts[len(parts)-1]; ast.IsExported(parts[0]) && ast.IsExported(name) {
			names = append(names, strings.Join(parts, "."))
		}
	}
	for file := range strings.FieldsSeq(string(files)) {
		source, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range source.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil {
					add(d.Name.Name)
				} else {
					add(receiver(d.Recv.List[0].Type), d.Name.Name)
				}
			case *ast.GenDecl:
				for _, s := range d.Specs {
					addSpec(s, add)
				}
			}
		}
	}
	return names
}

// addSpec adds variables, and the fields of a type.
func addSpec(s ast.Spec, add func(parts ...string)) {
	switch s := s.(type) {
	case *ast.ValueSpec:
		for _, n := range s.Names {
			add(n.Name)
		}
	case *ast.TypeSpec:
		fields, ok := s.Type.(*ast.StructType)
		if !ok {
			return
		}
		for _, f := range fields.Fields.List {
			for _, n := range f.Names {
				add(s.Name.Name, n.Name)
			}
		}
	}
}

// receiver returns a receiver's type name.
func receiver(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.IndexListExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e.Name
	}
	return ""
}
