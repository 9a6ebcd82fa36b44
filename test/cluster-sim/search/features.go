package search

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
)

// Features lists the commands, ops, result codes and RPCs of the product. It maps the key under which a run counts a
// feature (see trial.Result) to a readable name, such as "core.Code(3)" to "code: Busy".
type Features map[string]string

// FindFeatures derives the features from the API's descriptors and from the source code in the checkout at root.
func FindFeatures(root string) (Features, error) {
	f := Features{}
	for _, set := range []struct{ label, dir, typeName string }{
		{"command", "internal/core/machine", "Command"},
		{"op", "internal/core/machine", "OpType"},
		{"limiter op", "internal/core/machine", "LimiterVerb"},
		{"key op", "internal/core/keyop", "Verb"},
		{"map op", "table", "Verb"},
		{"code", "internal/core", "Code"},
	} {
		pkg, err := loadDeclarations(filepath.Join(root, set.dir))
		if err != nil {
			return nil, fmt.Errorf("find features: %w", err)
		}
		before := len(f)
		if t := pkg.Scope().Lookup(set.typeName); t != nil {
			f.addVariants(set.label, pkg, t.Type())
		}
		if len(f) == before {
			return nil, fmt.Errorf("find features: %s has no constants or implementations of %s", set.dir, set.typeName)
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage(coordv1.File_coord_v1_session_proto.Package(), func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				f[string(method.FullName())] = fmt.Sprintf("rpc: %s.%s", service.Name(), method.Name())
			}
		}
		return true
	})
	return f, nil
}

// addVariants adds the exported constants of type t or, if t is an interface, the types that implement it.
func (f Features) addVariants(label string, pkg *types.Package, t types.Type) {
	iface, _ := t.Underlying().(*types.Interface)
	for _, name := range pkg.Scope().Names() {
		switch o := pkg.Scope().Lookup(name).(type) {
		case *types.Const:
			if o.Exported() && types.Identical(o.Type(), t) {
				f[fmt.Sprintf("%v(%v)", t, o.Val())] = label + ": " + name
			}
		case *types.TypeName:
			// types.Implements would also accept every type that embeds an unresolved import.
			if p := types.NewPointer(o.Type()); iface != nil && types.NewMethodSet(p).Lookup(pkg, iface.Method(0).Name()) != nil {
				f[p.String()] = label + ": " + name
			}
		}
	}
}

// loadDeclarations type-checks the package in dir, without its imports and function bodies.
func loadDeclarations(dir string) (*types.Package, error) {
	listed, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	positions, files := token.NewFileSet(), make([]*ast.File, len(listed.GoFiles))
	for i, name := range listed.GoFiles {
		if files[i], err = parser.ParseFile(positions, filepath.Join(dir, name), nil, parser.SkipObjectResolution); err != nil {
			return nil, err
		}
	}
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := config.Check(listed.Name, positions, files, nil) // the unresolved imports are errors
	return pkg, nil
}
