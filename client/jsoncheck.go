package client

import (
	"cmp"
	"encoding"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// This file decides from a type's definition whether JSON preserves its values, so that the verdict does not depend on
// which values a test happens to use. Only what a jsonVerdict leaves open is checked for each value.

// A jsonPlace is a type, together with the circumstances that affect how encoding/json treats it.
type jsonPlace struct {
	t           reflect.Type
	addressable bool // marshalers with a pointer receiver are called
	untyped     bool // the receiver decodes the value into an interface, so unmarshalers are not called
	key         bool // the value is a map key, so only text marshalers are called
}

// A jsonVerdict says whether the values of a type may be encoded, and what remains to be checked for each value.
type jsonVerdict struct {
	err          error // why the type is refused, and how to fix it
	hasInterface bool  // see checkInterfaces
	roundTrip    bool  // an unmarshaler has to read an encoding that its own type does not define
}

var jsonVerdicts sync.Map //nolint:gochecknoglobals // caches a pure function from jsonPlace to *jsonVerdict

func (p jsonPlace) verdict() *jsonVerdict {
	cached, ok := jsonVerdicts.Load(p)
	if !ok {
		c := typeCheck{seen: map[jsonPlace]bool{}}
		c.err = c.visit(p)
		cached, _ = jsonVerdicts.LoadOrStore(p, new(c.jsonVerdict))
	}
	return cached.(*jsonVerdict)
}

// A typeCheck computes a jsonVerdict by visiting the types that encoding/json would visit.
type typeCheck struct {
	jsonVerdict
	seen map[jsonPlace]bool
}

func (c *typeCheck) visit(p jsonPlace) error {
	if c.seen[p] {
		return nil
	}
	c.seen[p] = true
	switch kind := p.t.Kind(); {
	case p.key && (kind == reflect.Interface || kind == reflect.Pointer):
		return keyTypeError(p.t)
	case kind == reflect.Interface:
		c.hasInterface = true
		return nil
	case kind == reflect.Pointer:
		return c.visit(jsonPlace{t: p.t.Elem(), addressable: true, untyped: p.untyped})
	}
	switch marshaler, unmarshaler := p.methods(); {
	case marshaler.needsPointer && !p.addressable:
		return fmt.Errorf("JSON ignores the marshaler of a %v in a map or an interface; use a *%[1]v, or give the marshaler a value receiver", p.t)
	case marshaler.inherited || unmarshaler.inherited:
		return c.visitInherited(p, marshaler, unmarshaler)
	case marshaler.declared && !unmarshaler.declared && !p.untyped:
		return fmt.Errorf("%v has a marshaler but no unmarshaler; add UnmarshalJSON or UnmarshalText, "+
			"or send a json.RawMessage if the receiver uses another type", p.t)
	case marshaler.declared:
		return nil
	case unmarshaler.declared:
		c.roundTrip = true
	}
	return c.visitContents(p)
}

// visitContents visits the parts of a type that has no marshaler.
func (c *typeCheck) visitContents(p jsonPlace) error {
	kind := p.t.Kind()
	if p.key && (kind == reflect.Bool || kind == reflect.Array || kind == reflect.Struct) {
		return keyTypeError(p.t)
	}
	switch kind {
	case reflect.Func, reflect.Chan, reflect.UnsafePointer, reflect.Complex64, reflect.Complex128:
		return fmt.Errorf(`JSON cannot represent a %v; replace it with plain data, or tag its field json:"-" if it may be lost`, p.t)
	case reflect.Struct:
		return c.visitFields(p, map[any]bool{p.t: true})
	case reflect.Slice, reflect.Array:
		return c.visit(jsonPlace{t: p.t.Elem(), addressable: p.addressable || kind == reflect.Slice, untyped: p.untyped})
	case reflect.Map:
		return cmp.Or(c.visit(jsonPlace{t: p.t.Key(), untyped: p.untyped, key: true}), c.visit(jsonPlace{t: p.t.Elem(), untyped: p.untyped}))
	default:
		return nil
	}
}

func keyTypeError(t reflect.Type) error {
	return fmt.Errorf("JSON cannot restore a map key of type %v; use strings or integers as keys", t)
}

// visitInherited visits a struct that gets a marshaler or an unmarshaler from an embedded field. That method knows
// nothing about the struct's other fields.
func (c *typeCheck) visitInherited(p jsonPlace, marshaler, unmarshaler jsonMethod) error {
	const advice = "give the embedded field a name, or implement both MarshalJSON and UnmarshalJSON"
	fields := slices.Collect(p.t.Fields())
	embedded := fields[slices.IndexFunc(fields, func(f reflect.StructField) bool {
		return f.Anonymous && slices.ContainsFunc([]reflect.Type{marshaler.iface, unmarshaler.iface}, func(iface reflect.Type) bool {
			return iface != nil && (f.Type.Implements(iface) || reflect.PointerTo(f.Type).Implements(iface))
		})
	})]
	for _, f := range fields {
		if f.Name != embedded.Name && holdsData(p.t, f) {
			return fmt.Errorf("JSON omits the field %s of %v, which inherits the JSON methods of %v; %s", f.Name, p.t, embedded.Type, advice)
		}
	}
	if kind := embedded.Type.Kind(); (kind == reflect.Pointer || kind == reflect.Interface) && !unmarshaler.declared && !p.untyped {
		return fmt.Errorf("JSON cannot allocate the %v that is embedded in %v; %s", embedded.Type, p.t, advice)
	}
	mixed := marshaler.declared || unmarshaler.declared
	c.roundTrip = c.roundTrip || mixed
	return c.visit(jsonPlace{t: embedded.Type, addressable: p.addressable, untyped: p.untyped || mixed, key: p.key})
}

// visitFields visits a struct's fields. The taken map has the JSON names and the embedded types that the
// object already contains.
func (c *typeCheck) visitFields(p jsonPlace, taken map[any]bool) (err error) {
	for f := range p.t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		t := indirect(f.Type)
		var member any = cmp.Or(name, f.Name)
		if t.Kind() == reflect.Struct && (f.Anonymous && name == "" || options == "embed") {
			member = t
		}
		switch {
		case !holdsData(p.t, f):
			continue
		case !f.IsExported() && (!f.Anonymous || t.Kind() != reflect.Struct):
			return fmt.Errorf("JSON omits the unexported field %s of %v; %s", f.Name, p.t, unexportedAdvice(p.t))
		case !f.IsExported() && t != f.Type && !p.untyped:
			return fmt.Errorf("JSON cannot allocate the %v that is embedded in %v; embed it by value, or export its type", f.Type, p.t)
		case taken[member]:
			return fmt.Errorf("JSON keeps at most one of the fields named %v, one of which is in %v; give them different names with json tags", member, p.t)
		}
		taken[member] = true
		if member == t {
			err = c.visitFields(jsonPlace{t: t, addressable: p.addressable || t != f.Type, untyped: p.untyped}, taken)
		} else {
			err = c.visit(jsonPlace{t: f.Type, addressable: p.addressable, untyped: p.untyped})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// holdsData reports whether f is part of its struct's content, unlike a lock or a field that is omitted on purpose.
func holdsData(owner reflect.Type, f reflect.StructField) bool {
	t := indirect(f.Type)
	isLock := t.PkgPath() == "sync" && t.Name() != "Map"
	isBookkeeping := (f.Name == "state" || f.Name == "sizeCache" || f.Name == "unknownFields") && isProtobuf(owner)
	return f.Tag.Get("json") != "-" && f.Name != "_" && f.Type.Size() > 0 && !isLock && !isBookkeeping
}

func unexportedAdvice(t reflect.Type) string {
	switch {
	case isProtobuf(t):
		return "use package protocodec"
	case reflect.PointerTo(t).Implements(reflect.TypeFor[error]()):
		return "send an error as a string"
	}
	return `export it, tag it json:"-" if it may be lost, or implement both MarshalJSON and UnmarshalJSON; ` +
		"if the type is not yours, send a string or your own struct instead"
}

func isProtobuf(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]())
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// A jsonMethod describes a marshaler or an unmarshaler. The zero value means that the type has none.
type jsonMethod struct {
	iface               reflect.Type
	declared, inherited bool // by the type itself, or from an embedded field
	needsPointer        bool
}

// methods returns the methods that encoding/json chooses for p.
func (p jsonPlace) methods() (marshaler, unmarshaler jsonMethod) {
	marshalers := []reflect.Type{reflect.TypeFor[encoding.TextAppender](), reflect.TypeFor[encoding.TextMarshaler]()}
	unmarshalers := []reflect.Type{reflect.TypeFor[encoding.TextUnmarshaler]()}
	if !p.key {
		marshalers = slices.Insert(marshalers, 0, reflect.TypeFor[json.MarshalerTo](), reflect.TypeFor[json.Marshaler]())
		unmarshalers = slices.Insert(unmarshalers, 0, reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[json.Unmarshaler]())
	} else if p.t.Kind() == reflect.String {
		marshalers = nil // such a key is written as it is
	}
	if p.untyped {
		unmarshalers = nil
	}
	return firstMethod(p.t, marshalers), firstMethod(p.t, unmarshalers)
}

// firstMethod describes the method of the first interface that t or *t implements.
func firstMethod(t reflect.Type, ifaces []reflect.Type) jsonMethod {
	for _, iface := range ifaces {
		for _, receiver := range []reflect.Type{t, reflect.PointerTo(t)} {
			if !receiver.Implements(iface) {
				continue
			}
			// Package reflect does not say whether a method is promoted, but only then does the compiler generate it.
			m, _ := receiver.MethodByName(iface.Method(0).Name)
			f := runtime.FuncForPC(m.Func.Pointer())
			file, _ := f.FileLine(f.Entry())
			inherited := t.Kind() == reflect.Struct && file == "<autogenerated>"
			return jsonMethod{iface: iface, declared: !inherited, inherited: inherited, needsPointer: receiver != t}
		}
	}
	return jsonMethod{}
}
