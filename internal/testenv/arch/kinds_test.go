package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// knowKinds are the packages, with those below them, whose code may depend on the kind of an object.
// All others treat every kind alike, so that a new primitive does not change them.
var knowKinds = []string{
	"lock", "election", "channel", "latch", "limiter", "table",
	"internal/core/machine", "internal/core/query", "internal/core/quota", "internal/server", // implement them
	"client", "cmd/coordctl", "internal/cli", "internal/display", "coordtest", // present them
	"internal/testenv/model", "test", "examples",
}

func TestFewPackagesKnowKinds(t *testing.T) {
	var known int
	for _, p := range list(t, allModules...) {
		allowed := false
		for _, tree := range knowKinds {
			allowed = allowed || p.relativePath() == tree || strings.HasPrefix(p.relativePath(), tree+"/")
		}
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			kind := kindNamedIn(file)
			if kind != "" {
				known++
			}
			if kind != "" && !allowed {
				t.Errorf("%s/%s names the kind %s; packages outside of %v treat all kinds alike", p.relativePath(), name, kind, knowKinds)
			}
		}
	}
	if known < 10 { // else the search finds nothing
		t.Errorf("only %d files name a kind", known)
	}
}

// kindNamedIn returns a kind of package core that the file names, or "".
func kindNamedIn(file *ast.File) (kind string) {
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if pkg, ok := s.X.(*ast.Ident); ok && pkg.Name == "core" {
				switch s.Sel.Name {
				case "Lock", "Semaphore", "Election", "WaitGroup", "Once", "Cond", "Map", "Channel", "Limiter":
					kind = s.Sel.Name
				}
			}
		}
		return kind == ""
	})
	return kind
}
