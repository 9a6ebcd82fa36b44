package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"coordd.dev/test/overlay"
)

// bugVariable is the environment variable with the number of the bug that a program has. All bugs are
// in one build, because a hundred builds would take much longer. Each function that a bug changes has
// a variant for this bug, and begins with a switch that calls the variant:
//
//	func (t *Table) Ready(a core.Arm) core.Readiness {
//		switch plantedBug {
//		case 31:
//			return t.ReadyBug31(a)
//		}
//		... the original code
const bugVariable = "PLANTED_BUG"

// combine returns edits that put all bugs into one build. The bugs are numbered from 1; with number 0
// a program has no bug.
func combine(root string, all []bug) ([]overlay.Edit, error) {
	files := map[string]*sourceFile{}
	for i, b := range all {
		texts, err := overlay.Apply(root, b.overlay())
		if err != nil {
			return nil, fmt.Errorf("plant %s: %w", b.name, err)
		}
		for file, text := range texts {
			f := files[file]
			if f == nil {
				if f, err = readSource(root, file); err != nil {
					return nil, err
				}
				files[file] = f
			}
			if err := f.addBug(i+1, text); err != nil {
				return nil, fmt.Errorf("plant %s: %s: %w", b.name, file, err)
			}
		}
	}
	var edits []overlay.Edit
	variables := map[string]overlay.Edit{}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		text, err := files[file].withBugs()
		if err != nil {
			return nil, fmt.Errorf("plant in %s: %w", file, err)
		}
		edits = append(edits, overlay.Edit{File: file, New: text})
		dir := path.Dir(file)
		variables[dir] = overlay.Edit{File: dir + "/plantedbug.go", New: fmt.Sprintf(variableFile, files[file].pkg, bugVariable)}
	}
	return slices.AppendSeq(edits, maps.Values(variables)), nil
}

// variableFile is a file that each package with a bug gets.
const variableFile = `package %s

import (
	"os"
	"strconv"
)

var plantedBug, _ = strconv.Atoi(os.Getenv(%q))
`

// A sourceFile is a file that bugs change.
type sourceFile struct {
	pkg   string
	text  string
	funcs []function
	rest  string                      // the text without the functions
	bugs  map[string]map[int]function // variants, by function.name and the number of the bug
}

type function struct {
	decl       *ast.FuncDecl
	name       string // begins with the receiver
	text       string
	begin, end int // offsets in the file
}

func readSource(root, file string) (*sourceFile, error) {
	data, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(file)))
	if err != nil {
		return nil, fmt.Errorf("read source: %w", err)
	}
	f := &sourceFile{text: string(data), bugs: map[string]map[int]function{}}
	f.pkg, f.funcs, f.rest, err = parseFunctions(f.text)
	return f, err
}

// parseFunctions returns the functions of a file, and its text without them.
func parseFunctions(text string) (pkg string, funcs []function, rest string, err error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "", text, parser.SkipObjectResolution)
	if err != nil {
		return "", nil, "", fmt.Errorf("parse: %w", err)
	}
	done := 0 // offset up to which the text is in funcs or rest
	for _, d := range f.Decls {
		decl, ok := d.(*ast.FuncDecl)
		if !ok {
			continue
		}
		fn := function{decl: decl, name: decl.Name.Name, begin: fset.Position(d.Pos()).Offset, end: fset.Position(d.End()).Offset}
		fn.text = text[fn.begin:fn.end]
		if decl.Recv != nil {
			fn.name = text[fset.Position(decl.Recv.Pos()).Offset:fset.Position(decl.Recv.End()).Offset] + fn.name
		}
		funcs = append(funcs, fn)
		rest += text[done:fn.begin]
		done = fn.end
	}
	return f.Name.Name, funcs, rest + text[done:], nil
}

// addBug adds a bug, given the text of the file with the bug. The texts may differ only within functions.
func (f *sourceFile) addBug(number int, text string) error {
	_, funcs, rest, err := parseFunctions(text)
	if err != nil {
		return err
	}
	if len(funcs) != len(f.funcs) || rest != f.rest {
		return fmt.Errorf("it changes more than the bodies of existing functions")
	}
	for i, fn := range funcs {
		if fn.name != f.funcs[i].name {
			return fmt.Errorf("it renames %s", f.funcs[i].name)
		}
		if fn.text == f.funcs[i].text {
			continue
		}
		if f.bugs[fn.name] == nil {
			f.bugs[fn.name] = map[int]function{}
		}
		f.bugs[fn.name][number] = fn
	}
	return nil
}

// withBugs returns the text of the file with all bugs.
func (f *sourceFile) withBugs() (string, error) {
	var out, variants strings.Builder
	done := 0 // offset up to which the text has been written
	for _, fn := range f.funcs {
		bugs := f.bugs[fn.name]
		if len(bugs) == 0 {
			continue
		}
		args := nameParameters(fn.decl)
		var signature strings.Builder
		head := &ast.FuncDecl{Recv: fn.decl.Recv, Name: fn.decl.Name, Type: fn.decl.Type}
		if err := printer.Fprint(&signature, token.NewFileSet(), head); err != nil {
			return "", fmt.Errorf("print %s: %w", fn.name, err)
		}
		out.WriteString(f.text[done:fn.begin] + signature.String() + " {\n\tswitch plantedBug {\n")
		for _, number := range slices.Sorted(maps.Keys(bugs)) {
			name := fn.decl.Name.Name + "Bug" + strconv.Itoa(number)
			fmt.Fprintf(&out, "\tcase %d:\n\t\t%s\n", number, call(fn.decl, name, args))
			fmt.Fprintf(&variants, "\n%s\n", strings.Replace(bugs[number].text, fn.decl.Name.Name+"(", name+"(", 1))
		}
		out.WriteString("\t}\n")
		body := int(fn.decl.Body.Lbrace-fn.decl.Pos()) + 1
		out.WriteString(fn.text[body:])
		done = fn.end
	}
	return out.String() + f.text[done:] + variants.String(), nil
}

// nameParameters gives names to parameters without one, and returns the arguments that pass on all
// parameters.
func nameParameters(decl *ast.FuncDecl) string {
	var args []string
	for i, field := range decl.Type.Params.List {
		if len(field.Names) == 0 {
			field.Names = []*ast.Ident{{Name: "_"}}
		}
		for j, name := range field.Names {
			if name.Name == "_" {
				name.Name = fmt.Sprintf("unnamed%d_%d", i, j)
			}
			arg := name.Name
			if _, variadic := field.Type.(*ast.Ellipsis); variadic {
				arg += "..."
			}
			args = append(args, arg)
		}
	}
	return strings.Join(args, ", ")
}

// call returns statements that call a variant and return its results.
func call(decl *ast.FuncDecl, name, args string) string {
	if decl.Recv != nil {
		receiver := decl.Recv.List[0]
		if len(receiver.Names) == 0 {
			receiver.Names = []*ast.Ident{{Name: "unnamed"}}
		}
		name = receiver.Names[0].Name + "." + name
	}
	if decl.Type.Results == nil {
		return name + "(" + args + ")\n\t\treturn"
	}
	return "return " + name + "(" + args + ")"
}
