package client

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
)

// This file detects losses that custom marshalers cause. Their behavior does not follow from a type's
// definition, so the client decodes the value that it has encoded and inspects the result.

// A round trip costs several times as much as encoding, so the client checks only a sample of each
// type's values: the first firstRoundTrips, then one in roundTripInterval, and any value that sets a
// field for the first time (see jsonType.setsNewField). The interval is prime so that it does not
// coincide with a cycle in the values.
const (
	firstRoundTrips   = 100
	roundTripInterval = 251
)

const marshalerAdvice = "implement both MarshalJSON with a value receiver and a matching UnmarshalJSON with a pointer receiver " +
	"(MarshalText and UnmarshalText for a map key)"

// jsonTypes caches what a conn knows about the types that it encodes. The zero value is ready to use.
type jsonTypes struct {
	types sync.Map // reflect.Type to *jsonType

	// The decoding mutex allows only one round trip at a time. In a program that only sends values,
	// the UnmarshalJSON methods might not be safe for concurrent use.
	decoding sync.Mutex
}

// A jsonType describes a type's JSON and text methods, and records how far the type has been checked.
type jsonType struct {
	marshals        bool // T has a marshaler
	pointerMarshals bool // *T has a marshaler
	unmarshals      bool // *T has an unmarshaler

	encoded atomic.Uint64 // number of encoded values that involved custom marshalers
	nonzero atomic.Uint64 // bit set of the fields that have been nonzero

	warnedOfLoss, warnedOfComparison atomic.Bool
}

func (c *jsonTypes) of(t reflect.Type) *jsonType {
	cached, ok := c.types.Load(t)
	if !ok {
		p := reflect.PointerTo(t)
		cached, _ = c.types.LoadOrStore(t, &jsonType{
			marshals: isMarshaler(t), pointerMarshals: isMarshaler(p),
			unmarshals: p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()),
		})
	}
	return cached.(*jsonType)
}

func isMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func (t *jsonType) isCustom() bool { return t.pointerMarshals || t.unmarshals }

// usesMarshaler reports whether encoding/json calls a marshaler for v.
func (t *jsonType) usesMarshaler(v reflect.Value) bool {
	return t.marshals || t.pointerMarshals && v.CanAddr()
}

// setsNewField reports whether v, or one of its fields, is nonzero for the first time. Most broken marshalers
// handle zero values correctly, so earlier round trips do not show that the nonzero value will survive.
func (t *jsonType) setsNewField(v reflect.Value) bool {
	var bits uint64
	switch {
	// Skip v, because reading it could race with methods that modify it under a lock. If the marshaler has a value
	// receiver, reading is safe, because calling the marshaler copies v anyway.
	case v.CanAddr() && !t.marshals:
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				bits |= 1 << (i % 64)
			}
		}
	case !v.IsZero():
		bits = 1
	}
	return bits&^t.nonzero.Load() != 0 && bits&^t.nonzero.Or(bits) != 0
}

// isSampled counts an encoded value and reports whether it is due for a round trip.
func (t *jsonType) isSampled() bool {
	n := t.encoded.Add(1)
	return n <= firstRoundTrips || n%roundTripInterval == 0
}

// roundTripLoss describes which part of v is lost when data, the encoding of v, is decoded into the same type. It
// returns "" if nothing is lost.
//
// The decoded value cannot simply be compared with v, because caches, locks and equivalent internal
// representations would differ. Instead, it must produce the same JSON and have the same exported
// fields set.
func roundTripLoss[T any](types *jsonTypes, v T, data []byte) string {
	types.decoding.Lock()
	defer types.decoding.Unlock()
	back, encoded, err := reencode[T](data)
	if err != nil {
		return fmt.Sprintf("cannot decode the value again (%v); %s", err, marshalerAdvice)
	}
	if !sameContent(data, encoded) {
		// A marshaler whose output varies, for example because it encrypts, cannot be judged this way.
		if _, again, _ := reencode[T](data); sameContent(encoded, again) {
			return "decodes to a different value; " + marshalerAdvice
		}
	}
	return types.omission(reflect.ValueOf(&v).Elem(), reflect.ValueOf(&back).Elem(), 0)
}

// sameContent reports whether two documents have the same scalars. It ignores how numbers are written,
// the difference between nil and empty, and the order of arrays, which is random for many set types.
func sameContent(a, b []byte) bool {
	scalars := func(data []byte) (all []string) {
		for p := range jsonParts(data, false) {
			if !p.hasChildren && !p.isEmpty() {
				all = append(all, p.path()+cmp.Or(p.number(), fmt.Sprint(p.token)))
			}
		}
		slices.Sort(all)
		return all
	}
	return bytes.Equal(a, b) || slices.Equal(scalars(a), scalars(b))
}

// omission describes the first part of sent that a marshaler has left out of the JSON, and that is
// therefore missing from got.
func (c *jsonTypes) omission(sent, got reflect.Value, depth int) (what string) {
	if !sent.IsValid() || !got.IsValid() || depth > maxCheckedDepth {
		return ""
	}
	switch t, kind := c.of(sent.Type()), sent.Kind(); {
	case kind == reflect.Pointer:
		return c.omission(sent.Elem(), got.Elem(), depth+1)
	case kind == reflect.Interface:
	case t.marshals:
		return t.omission(sent, got)
	case t.isCustom(): // its methods might hold a lock
	case kind == reflect.Struct:
		for field, value := range sent.Fields() {
			if (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" {
				what = cmp.Or(what, c.omission(value, got.FieldByIndex(field.Index), depth+1))
			}
		}
	case kind == reflect.Slice, kind == reflect.Array:
		for i := range min(sent.Len(), got.Len()) {
			what = cmp.Or(what, c.omission(sent.Index(i), got.Index(i), depth+1))
		}
	case kind == reflect.Map && sent.CanInterface():
		for key, element := range sent.Seq2() {
			what = cmp.Or(what, c.omission(element, got.MapIndex(key), depth+1))
		}
	}
	return what
}

// omission is like jsonTypes.omission for a value with its own marshaler. It does not follow
// pointers or maps, which the marshaler might read under a lock.
func (t *jsonType) omission(sent, got reflect.Value) string {
	if sent.Kind() != reflect.Struct {
		isScalar := sent.Kind() == reflect.String || sent.CanInt() || sent.CanUint() || sent.CanFloat()
		if isScalar && !t.unmarshals && !sent.Equal(got) {
			return fmt.Sprintf("decodes a %v to a different value; %s", sent.Type(), marshalerAdvice)
		}
		return ""
	}
	// An inherited marshaler cannot lock the other fields, so their maps are safe to read.
	inherited := slices.ContainsFunc(slices.Collect(sent.Type().Fields()), func(f reflect.StructField) bool {
		return f.Anonymous && isMarshaler(f.Type)
	})
	for field, value := range sent.Fields() {
		if !field.IsExported() || field.Tag.Get("json") == "-" || field.Type.PkgPath() == "sync" {
			continue
		}
		if value.IsZero() || !got.FieldByIndex(field.Index).IsZero() {
			continue
		}
		mayBeEmpty := value.Kind() == reflect.Slice && value.Len() == 0 || value.Kind() == reflect.Map && (!inherited || value.Len() == 0)
		if !mayBeEmpty && !isNull(sent) {
			return fmt.Sprintf(`omits the field %s of %v, which has a marshaler; encode the field there or tag it json:"-"; `+
				"if the marshaler is inherited from an embedded field, make that a named field", field.Name, sent.Type())
		}
	}
	return ""
}

// isNull reports whether v encodes as null. A nullable type deliberately drops its contents in that case.
func isNull(v reflect.Value) bool {
	var err error
	defer recoverMarshaler(&err)
	data, err := json.Marshal(v.Interface())
	return err == nil && string(data) == "null"
}
