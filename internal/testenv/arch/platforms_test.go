package arch

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"testing"
)

var full = flag.Bool("full", false, "also type-check for other operating systems")

// TestPlatforms type-checks the packages that users build on other operating systems, with all their dependencies.
// Checking the source takes seconds, whereas go vet would compile everything again for each platform.
func TestPlatforms(t *testing.T) {
	if !*full {
		t.Skip("run make cross")
	}
	for _, p := range []struct {
		os, arch string
		patterns []string
		valid    bool
	}{
		{"windows", "amd64", []string{"./client/...", "./coordtest"}, true},
		{"darwin", "arm64", []string{"./client/...", "./coordtest/...", "./cmd/..."}, true},
		{"windows", "amd64", []string{"./internal/testenv/arch/testdata/unixonly"}, false},
	} {
		t.Run(p.os, func(t *testing.T) {
			t.Setenv("GOOS", p.os)
			t.Setenv("GOARCH", p.arch)
			t.Setenv("CGO_ENABLED", "0")
			if err := typeCheck(list(t, append([]string{"-deps"}, p.patterns...)...), p.arch); (err == nil) != p.valid {
				t.Errorf("type-check %v: %v, want valid = %t", p.patterns, err, p.valid)
			}
		})
	}
}

func TestCoordtestHasNoDiskStoreOnWindows(t *testing.T) {
	t.Setenv("GOOS", "windows")
	if m := modulesOf(t, "./coordtest"); slices.Contains(m, "github.com/hashicorp/raft-wal") {
		t.Errorf("coordtest depends on raft-wal: %v", m)
	}
}

// typeCheck returns the first error in packages, which must be in dependency order.
func typeCheck(packages []listed, arch string) error {
	fset, checked := token.NewFileSet(), checkedPackages{"unsafe": types.Unsafe}
	for _, p := range packages {
		if p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			files = append(files, f)
		}
		imports := checkedPackages{}
		for _, path := range p.Imports {
			imports[path] = checked[path]
		}
		for path, vendored := range p.ImportMap {
			imports[path] = checked[vendored]
		}
		conf := types.Config{Importer: imports, Sizes: types.SizesFor("gc", arch), IgnoreFuncBodies: p.Standard}
		pkg, err := conf.Check(p.ImportPath, fset, files, nil)
		if err != nil {
			return err
		}
		checked[p.ImportPath] = pkg
	}
	return nil
}

// checkedPackages is a types.Importer.
type checkedPackages map[string]*types.Package

func (c checkedPackages) Import(path string) (*types.Package, error) { return c[path], nil }
