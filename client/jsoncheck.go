package client

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// maxCheckedDepth limits the recursion depth of checkJSON. Successful encoding does not rule out
// cycles: encoding/json skips some fields, and those fields might contain a cycle.
const maxCheckedDepth = 100

// checkJSON checks whether information was lost when v was encoded as JSON. The data argument is the
// encoded value. checkJSON returns an error if all of v's contents were lost, or if the JSON cannot be
// decoded into v's type. If only part of v was lost, it logs a warning once per type.
//
// A loss caused by a custom marshaler is only ever a warning, because the marshaler might be encoding
// for a receiver with another type or in another language.
func checkJSON[T any](s *session, v T, data []byte) error {
	loss := jsonLoss{types: &s.conn.jsonTypes}
	static, value := reflect.TypeFor[T](), reflect.ValueOf(v)
	loss.walk(value, static.Kind() == reflect.Interface, 0)
	if loss.suspect || static.Kind() == reflect.Interface && static.NumMethod() > 0 {
		if _, err := decodeCopy[T](data); err != nil && !errors.Is(err, errMarshalerPanicked) {
			return fmt.Errorf("%w: a %v could not be decoded (%w); send an error as a string, use a concrete type instead of "+
				"an interface, use a pointer to a type such as big.Int, or %s", ErrInvalid, static, err, marshalerAdvice)
		}
	}
	switch {
	case loss.what == "" && !loss.custom:
		return nil
	case loss.what != "" && !loss.survives:
		return fmt.Errorf("%w: a %T would arrive empty, because JSON %s", ErrInvalid, v, loss.what)
	}
	t := loss.types.of(value.Type())
	if loss.what == "" && !t.warnedOfLoss.Load() && (t.isSampled() || loss.novel) {
		loss.what = roundTripLoss(loss.types, v, data)
	}
	if loss.what != "" && !t.warnedOfLoss.Swap(true) {
		s.cfg.network.logger.Warn("part of a value is lost in encoding", "type", value.Type().String(), "reason", "JSON "+loss.what)
	}
	return nil
}

// A jsonLoss records which parts of a value encoding/json drops. Fields with a "-" tag are assumed to
// be omitted on purpose. Custom marshalers are left to roundTripLoss.
type jsonLoss struct {
	types    *jsonTypes
	custom   bool   // some part has a custom marshaler or unmarshaler
	novel    bool   // setsNewField returned true for one of those parts
	survives bool   // at least some content is encoded
	suspect  bool   // the JSON may not be decodable
	what     string // describes the first loss and how to fix it
}

// walk visits the parts of v that encoding/json encodes. The untyped flag means that v will be decoded
// into an interface value.
func (l *jsonLoss) walk(v reflect.Value, untyped bool, depth int) {
	if !v.IsValid() || depth > maxCheckedDepth {
		l.survives = true
		return
	}
	t := l.types.of(v.Type())
	if t.isCustom() {
		l.custom, l.novel = true, t.setsNewField(v) || l.novel
	}
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		l.suspect = l.suspect || !v.IsNil() && v.Type().NumMethod() > 0
		l.walk(v.Elem(), true, depth+1)
	case kind == reflect.Pointer:
		l.walk(v.Elem(), untyped, depth+1)
	case t.usesMarshaler(v):
		l.survives = true
	case kind == reflect.Struct:
		l.suspect = l.suspect || t.pointerMarshals // for example, big.Int's marshaler has a pointer receiver
		l.walkFields(v, untyped, depth, map[string]bool{})
	case kind == reflect.Map && v.Len() > 0:
		for key, element := range v.Seq2() {
			l.walk(key, false, depth+1)
			l.walk(element, untyped, depth+1)
		}
	case (kind == reflect.Slice || kind == reflect.Array) && v.Len() > 0 && !l.isByte(v.Type().Elem()):
		for i := range v.Len() {
			l.walk(v.Index(i), untyped, depth+1)
		}
	default:
		l.survives = true
		l.what = cmp.Or(l.what, scalarLoss(v, untyped))
	}
}

func (l *jsonLoss) isByte(t reflect.Type) bool {
	return t.Kind() == reflect.Uint8 && !l.types.of(t).isCustom()
}

func scalarLoss(v reflect.Value, untyped bool) string {
	const exact = 1 << 53
	switch {
	case v.Kind() == reflect.String && !utf8.ValidString(v.String()):
		return "replaces invalid UTF-8; send a []byte"
	case untyped && (v.CanInt() && (v.Int() > exact || v.Int() < -exact) || v.CanUint() && v.Uint() > exact):
		return "rounds a large integer that is decoded into an interface; use a concrete type"
	}
	return ""
}

// walkFields visits a struct's fields. The names map tracks the JSON keys used so far, including those
// of embedded structs.
func (l *jsonLoss) walkFields(v reflect.Value, untyped bool, depth int, names map[string]bool) {
	guarded := false // other goroutines may be writing the unexported fields
	for field, value := range v.Fields() {
		tag, t := field.Tag.Get("json"), field.Type
		name, _, _ := strings.Cut(tag, ",")
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		switch embedded := field.Anonymous && t.Kind() == reflect.Struct; {
		case t.PkgPath() == "sync" && t.Name() != "Map":
			guarded = v.CanAddr()
		case tag == "-", field.Name == "_":
		case embedded && name == "":
			if value = reflect.Indirect(value); value.IsValid() && depth < maxCheckedDepth {
				l.suspect = l.suspect || t != field.Type && !field.IsExported()
				l.walkFields(value, untyped, depth+1, names)
			}
		case !field.IsExported() && !embedded:
			if l.what == "" && !isProtobuf(v.Type()) && (guarded || !value.IsZero()) {
				l.what = fmt.Sprintf(`omits the unexported field %s of %v; export it, tag it json:"-", or %s`, field.Name, v.Type(), l.remedy(v.Type()))
			}
		case names[cmp.Or(name, field.Name)]:
			l.what = cmp.Or(l.what, "keeps at most one of the fields named "+cmp.Or(name, field.Name)+"; give them different tags")
		default:
			names[cmp.Or(name, field.Name)] = true
			l.walk(value, untyped, depth+1)
		}
	}
}

// remedy says how to make encoding/json use a marshaler for t.
func (l *jsonLoss) remedy(t reflect.Type) string {
	if l.types.of(t).pointerMarshals {
		return fmt.Sprintf("use a *%v, because its marshaler has a pointer receiver", t)
	}
	return marshalerAdvice
}

// isProtobuf reports whether t is a generated message, whose unexported fields are caches.
func isProtobuf(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]())
}
