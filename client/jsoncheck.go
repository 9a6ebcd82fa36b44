package client

import (
	"cmp"
	"encoding"
	"encoding/json"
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
func checkJSON[T any](s *session, v T, data []byte) error {
	var loss jsonLoss
	static, value := reflect.TypeFor[T](), reflect.ValueOf(v)
	loss.walk(value, static.Kind() == reflect.Interface, 0)
	if loss.suspect || static.Kind() == reflect.Interface && static.NumMethod() > 0 {
		if err := json.Unmarshal(data, new(T)); err != nil {
			return fmt.Errorf("%w: a %v could not be decoded (%w); send an error as a string, use a concrete type instead of "+
				"an interface, or implement MarshalJSON on the value and UnmarshalJSON on the pointer", ErrInvalid, static, err)
		}
	}
	if loss.what == "" {
		return nil
	}
	if !loss.survives {
		return fmt.Errorf("%w: a %T would arrive empty, because JSON %s", ErrInvalid, v, loss.what)
	}
	if _, logged := s.conn.lossyTypes.LoadOrStore(value.Type(), true); !logged {
		s.cfg.network.logger.Warn("part of a value is lost in encoding", "type", value.Type().String(), "reason", "JSON "+loss.what)
	}
	return nil
}

// A jsonLoss records which parts of a value encoding/json drops. Fields that are omitted by a custom
// marshaler or a "-" tag are assumed to be omitted on purpose.
type jsonLoss struct {
	survives bool   // at least some content is encoded
	suspect  bool   // the JSON may not be decodable
	what     string // the first loss, and its remedy
}

// walk visits the parts of v that encoding/json encodes. The untyped flag means that v will be decoded
// into an interface value.
func (l *jsonLoss) walk(v reflect.Value, untyped bool, depth int) {
	if !v.IsValid() || depth > maxCheckedDepth {
		l.survives = true
		return
	}
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		l.suspect = l.suspect || !v.IsNil() && v.Type().NumMethod() > 0
		l.walk(v.Elem(), true, depth+1)
	case kind == reflect.Pointer:
		l.walk(v.Elem(), untyped, depth+1)
	case hasMarshaler(v):
		l.survives = true
		l.checkPromotedMarshaler(v)
	case kind == reflect.Struct:
		l.suspect = l.suspect || isMarshaler(reflect.PointerTo(v.Type())) // for example, big.Int's marshaler has a pointer receiver
		l.walkFields(v, untyped, depth, map[string]bool{})
	case kind == reflect.Map && v.Len() > 0:
		for key, element := range v.Seq2() {
			l.walk(key, false, depth+1)
			l.walk(element, untyped, depth+1)
		}
	case (kind == reflect.Slice || kind == reflect.Array) && v.Len() > 0 && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			l.walk(v.Index(i), untyped, depth+1)
		}
	default:
		l.survives = true
		l.what = cmp.Or(l.what, scalarLoss(v, untyped))
	}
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
				l.what = fmt.Sprintf(`omits the unexported field %s of %v; export it, tag it json:"-", or implement json.Marshaler`, field.Name, v.Type())
			}
		case names[cmp.Or(name, field.Name)]:
			l.what = cmp.Or(l.what, "keeps at most one of the fields named "+cmp.Or(name, field.Name)+"; give them different tags")
		default:
			names[cmp.Or(name, field.Name)] = true
			l.walk(value, untyped, depth+1)
		}
	}
}

// checkPromotedMarshaler detects fields that are lost because of embedding. If a struct inherits
// MarshalJSON from an embedded type such as time.Time, that method ignores the struct's other fields.
func (l *jsonLoss) checkPromotedMarshaler(v reflect.Value) {
	if v.Kind() != reflect.Struct || !v.CanInterface() || l.what != "" {
		return
	}
	var embedded reflect.Value
	others := false
	for field, value := range v.Fields() {
		switch {
		case !field.IsExported() || field.Tag.Get("json") == "-":
		case field.Anonymous && isMarshaler(field.Type):
			embedded = value
		default:
			others = true
		}
	}
	if !embedded.IsValid() || !others {
		return
	}
	// Some structs, such as a nullable time, deliberately produce the same JSON as their embedded
	// type. To find out whether any fields were really lost, decode the JSON and inspect the result.
	back := reflect.New(v.Type())
	whole, _ := json.Marshal(v.Interface()) // the caller has encoded it without an error
	if part, _ := json.Marshal(embedded.Interface()); string(whole) != string(part) || json.Unmarshal(whole, back.Interface()) != nil {
		return
	}
	for field, value := range v.Fields() {
		if field.IsExported() && !value.IsZero() && back.Elem().FieldByIndex(field.Index).IsZero() {
			l.what = fmt.Sprintf("omits the field %s of %v, which uses the marshaler of its embedded %v; make the embedded field a named field", field.Name, v.Type(), embedded.Type())
		}
	}
}

func hasMarshaler(v reflect.Value) bool {
	return isMarshaler(v.Type()) || v.CanAddr() && isMarshaler(reflect.PointerTo(v.Type()))
}

func isMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// isProtobuf reports whether t is a generated message, whose unexported fields are caches.
func isProtobuf(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]())
}
