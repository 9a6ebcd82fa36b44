package arch

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// purePackages lists the packages whose output depends only on their input.
var purePackages = []string{
	"./internal/core/...", "./lock", "./election", "./latch", "./table", "./channel", "./limiter",
	"./internal/frontend/redis/resp", "./internal/frontend/redis/script",
}

// pureImports lists what a pure package may import from outside this module. None of these packages reads a
// clock, the state of the process, or files.
var pureImports = []string{
	"bufio", "bytes", "cmp", "crypto/sha1", "crypto/sha256", "encoding/binary", "encoding/hex", "errors", "fmt", "hash", "hash/crc32",
	"io", "iter", "maps", "math", "math/bits", "slices", "sort", "strconv", "strings", "time", "unicode", "unicode/utf8",
	"github.com/cespare/xxhash/v2", // the hash of the state: it has no seed, unlike hash/maphash
	"github.com/tidwall/btree",     // behind internal/core/cow
}

// marker matches the comment that allows a range over a map, on the same line or the line above.
var marker = regexp.MustCompile(`order-free: \S`)

// A finding is a place that breaks a rule for pure packages.
type finding struct {
	pos     token.Position
	problem string
}

func (f finding) String() string { return f.pos.String() + ": " + f.problem }

func TestPurePackages(t *testing.T) {
	loaded := load(t, purePackages)
	if len(loaded) <= len(purePackages) {
		t.Fatalf("%d packages were loaded for %d patterns", len(loaded), len(purePackages))
	}
	for _, r := range loaded {
		for _, f := range r.impurities() {
			t.Error(f)
		}
	}
}

// TestPurityCheckFindsViolations checks packages that break the rules. A comment "want REGEXP" marks each line
// that does, and the check must find exactly these lines.
func TestPurityCheckFindsViolations(t *testing.T) {
	dirs, err := filepath.Glob("testdata/impure/*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("there are no packages to check: %v", err)
	}
	for i, dir := range dirs {
		dirs[i] = "./internal/testenv/arch/" + filepath.ToSlash(dir)
	}
	for _, r := range load(t, dirs) {
		t.Run(filepath.Base(r.path), func(t *testing.T) {
			wants := r.wants()
			if len(wants) == 0 && filepath.Base(r.path) != "clean" {
				t.Error("no line has a comment with want")
			}
			for _, f := range r.impurities() {
				at := fmt.Sprintf("%s:%d", f.pos.Filename, f.pos.Line)
				want, ok := wants[at]
				if !ok || !regexp.MustCompile(want).MatchString(f.problem) {
					t.Errorf("%v, want %q", f, want)
				}
				delete(wants, at)
			}
			for at, want := range wants {
				t.Errorf("%s: nothing was found, want %q", at, want)
			}
		})
	}
}

// A purePackage is a package with its syntax and types.
type purePackage struct {
	path  string
	fset  *token.FileSet
	files []*ast.File
	info  *types.Info
}

// load parses packages and checks their types, with the export data of their imports.
func load(t *testing.T, patterns []string) []purePackage {
	t.Helper()
	packages := list(t, append([]string{"-export", "-deps"}, patterns...)...)
	exports := map[string]string{}
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	var loaded []purePackage
	for _, p := range packages {
		if p.DepOnly {
			continue
		}
		r := purePackage{path: p.ImportPath, fset: token.NewFileSet(), info: &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{},
		}}
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(r.fset, filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatalf("parse %s: %v", name, err)
			}
			r.files = append(r.files, f)
		}
		conf := types.Config{Importer: importer.ForCompiler(r.fset, "gc", func(path string) (io.ReadCloser, error) {
			return os.Open(exports[path])
		})}
		if _, err := conf.Check(p.ImportPath, r.fset, r.files, r.info); err != nil {
			t.Fatalf("check types of %s: %v", p.ImportPath, err)
		}
		loaded = append(loaded, r)
	}
	return loaded
}

// impurities returns the findings in the package, in the order of files and lines.
func (r purePackage) impurities() []finding {
	var found []finding
	for _, file := range r.files {
		marked := r.marked(file)
		report := func(n ast.Node, format string, args ...any) {
			found = append(found, finding{r.fset.Position(n.Pos()), fmt.Sprintf(format, args...)})
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ImportSpec:
				path := strings.Trim(n.Path.Value, `"`)
				estimatesSize := path == "unsafe" && n.Name == nil && filepath.Base(r.fset.Position(n.Pos()).Filename) == "size.go"
				if !estimatesSize && !strings.HasPrefix(path, module) && !slices.Contains(pureImports, path) {
					report(n, "imports %s", path)
				}
			case *ast.SelectorExpr: // no result of the state machine depends on the estimates in size.go
				if types.ExprString(n.X) == "unsafe" && n.Sel.Name != "Sizeof" {
					report(n, "uses unsafe.%s", n.Sel.Name)
				}
			case *ast.GoStmt:
				report(n, "starts a goroutine")
			case *ast.SelectStmt:
				report(n, "selects")
			case *ast.ChanType:
				report(n, "has a channel")
			case *ast.SendStmt:
				report(n, "sends")
			case *ast.UnaryExpr:
				if n.Op == token.ARROW {
					report(n, "receives")
				}
			case *ast.RangeStmt:
				if name := r.unordered(n.X); name != "" && !marked[r.fset.Position(n.Pos()).Line] {
					report(n, "ranges over %s without a comment \"order-free: REASON\"", name)
				}
			case *ast.Ident:
				if name := r.forbidden(n); name != "" {
					report(n, "uses %s", name)
				}
			}
			return true
		})
	}
	return found
}

// unordered returns "a map" if a range over x has no fixed order, and otherwise "".
func (r purePackage) unordered(x ast.Expr) string {
	if _, ok := r.info.TypeOf(x).Underlying().(*types.Map); ok {
		return "a map"
	}
	if typeParam, ok := r.info.TypeOf(x).(*types.TypeParam); ok {
		if _, ok := typeParam.Constraint().Underlying().(*types.Interface); ok && coreIsMap(typeParam) {
			return "a map"
		}
	}
	return ""
}

// coreIsMap reports whether a type parameter such as M ~map[K]V accepts only maps.
func coreIsMap(p *types.TypeParam) bool {
	iface, ok := p.Constraint().Underlying().(*types.Interface)
	if !ok {
		return false
	}
	for i := range iface.NumEmbeddeds() {
		union, ok := iface.EmbeddedType(i).(*types.Union)
		if !ok {
			continue
		}
		for j := range union.Len() {
			if _, ok := union.Term(j).Type().Underlying().(*types.Map); ok {
				return true
			}
		}
	}
	return false
}

// forbidden returns the name to which an identifier refers if a pure package must not use it, and otherwise "".
// That is everything in package time except durations, the functions of package maps that show the order of a
// map, and the functions of package fmt that print or scan.
func (r purePackage) forbidden(id *ast.Ident) string {
	obj := r.info.Uses[id]
	if obj == nil || obj.Pkg() == nil {
		if b, ok := obj.(*types.Builtin); ok && (b.Name() == "print" || b.Name() == "println") {
			return "the builtin " + b.Name()
		}
		return ""
	}
	name := obj.Pkg().Name() + "." + obj.Name()
	switch obj.Pkg().Path() {
	case "time":
		if !aboutDurations(obj) {
			return name
		}
	case "maps":
		if slices.Contains([]string{"All", "Keys", "Values"}, obj.Name()) {
			return name + ", which yields in the order of a map"
		}
	case "fmt":
		if strings.HasPrefix(obj.Name(), "Print") || strings.HasPrefix(obj.Name(), "Scan") {
			return name
		}
	}
	return ""
}

// aboutDurations reports whether an object of package time is Duration, one of its methods, or a constant.
func aboutDurations(obj types.Object) bool {
	switch obj := obj.(type) {
	case *types.Const, *types.PkgName:
		return true
	case *types.TypeName:
		return obj.Name() == "Duration"
	case *types.Func:
		recv := obj.Signature().Recv()
		if recv == nil {
			return false
		}
		named, ok := recv.Type().(*types.Named)
		return ok && named.Obj().Name() == "Duration"
	}
	return false
}

// marked returns the lines on which a range over a map is allowed: those of a marker and the next ones.
func (r purePackage) marked(file *ast.File) map[int]bool {
	lines := map[int]bool{}
	for _, group := range file.Comments {
		if !marker.MatchString(group.Text()) {
			continue
		}
		lines[r.fset.Position(group.Pos()).Line] = true
		lines[r.fset.Position(group.End()).Line+1] = true
	}
	return lines
}

// wants returns the expressions after "want" in the comments, by file:line.
func (r purePackage) wants() map[string]string {
	wants := map[string]string{}
	for _, file := range r.files {
		for _, group := range file.Comments {
			for _, c := range group.List {
				if _, want, ok := strings.Cut(c.Text, "// want "); ok {
					p := r.fset.Position(c.Pos())
					wants[fmt.Sprintf("%s:%d", p.Filename, p.Line)] = want
				}
			}
		}
	}
	return wants
}
