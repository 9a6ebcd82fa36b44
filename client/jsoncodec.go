package client

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// JSON returns the default codec. It uses the format and the struct tags of encoding/json, but a value
// that would lose content is refused with [ErrInvalid] and advice on how to fix it.
//
// The following types are refused whatever their value, as are types that contain them:
//
//   - A struct with an unexported field, or with two fields that have the same JSON name. Locks and
//     fields tagged json:"-" do not count, and arrive as zero values.
//   - A function, a channel or a complex number, and a map whose keys are not strings or numbers and
//     have no text marshaler.
//   - A type with a marshaler but no unmarshaler. A type that has both is trusted.
//   - A struct that inherits a marshaler or an unmarshaler from an embedded field, such as a
//     [time.Time], and has other fields.
//
// These values are refused too: NaN, infinity, a string that is not valid UTF-8, a non-nil error or
// other interface with methods, and a value that its type's unmarshaler would change if the type has no
// marshaler.
//
// A value in an any arrives as a bool, string, float64, []any or map[string]any. The exception is an
// integer beyond ±2^53, which arrives as an [encoding/json.Number] because a float64 would round it.
func JSON() Codec { return jsonCodec{} }

type jsonCodec struct{}

//nolint:gochecknoglobals // constant options, which cache their work for each type
var (
	decodeOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false),
		json.WithUnmarshalers(json.UnmarshalFromFunc(decodeAnyNumber)))
	encodeOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false))
)

func (jsonCodec) Name() string { return "json" }

func (jsonCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v, decodeOptions) }

func (jsonCodec) Marshal(v any) ([]byte, error) {
	if v == nil {
		return []byte("null"), nil
	}
	t := reflect.TypeOf(v)
	verdict := jsonPlace{t: t}.verdict()
	if verdict.err != nil {
		return nil, verdict.err
	}
	data, err := json.Marshal(v, encodeOptions)
	if err != nil && strings.Contains(err.Error(), "invalid UTF-8") { // jsontext does not export this error
		err = fmt.Errorf("%w; send a []byte instead of a string", err)
	}
	if err == nil && verdict.hasInterface {
		err = checkInterfaces(reflect.ValueOf(v), false)
	}
	if err == nil && verdict.roundTrip {
		err = checkRoundTrip(indirect(t), data)
	}
	return data, err
}

// checkInterfaces checks the dynamic types of the interfaces in v. The caller must have encoded v, which rules out cycles.
func checkInterfaces(v reflect.Value, untyped bool) (err error) {
	switch kind := v.Kind(); {
	case kind == reflect.Interface && !v.IsNil() && v.Type().NumMethod() > 0:
		return fmt.Errorf("JSON cannot decode the interface %v; use a concrete type, send an error as a string, "+
			"or use package protocodec for a protobuf message", v.Type())
	case kind == reflect.Interface:
		return checkInterfaces(v.Elem(), true)
	case kind == reflect.Invalid, (kind <= reflect.Float64 || kind == reflect.String) && v.Type().PkgPath() == "": // nil, or a predeclared type
		return nil
	}
	if verdict := (jsonPlace{t: v.Type(), addressable: v.CanAddr(), untyped: untyped}).verdict(); verdict.err != nil || !verdict.hasInterface {
		return verdict.err
	}
	switch v.Kind() {
	case reflect.Pointer:
		err = checkInterfaces(v.Elem(), untyped)
	case reflect.Struct:
		for f, field := range v.Fields() {
			if err == nil && holdsData(v.Type(), f) {
				err = checkInterfaces(field, untyped)
			}
		}
	case reflect.Map:
		for entry := v.MapRange(); err == nil && entry.Next(); {
			err = checkInterfaces(entry.Value(), untyped)
		}
	default: // a slice or an array
		for i := 0; err == nil && i < v.Len(); i++ {
			err = checkInterfaces(v.Index(i), untyped)
		}
	}
	return err
}

// checkRoundTrip checks that data, the encoding of a t, decodes to the same value.
func checkRoundTrip(t reflect.Type, data []byte) error {
	const advice = "implement a marshaler that matches the unmarshaler"
	switch again, err := reencodeJSON(t, data); {
	case err != nil:
		return fmt.Errorf("a %v cannot be decoded from its own encoding (%w); %s", t, err, advice)
	case !bytes.Equal(again, data) && !bytes.Equal(normalized(again), normalized(data)):
		return fmt.Errorf("an unmarshaler would change this %v; %s", t, advice)
	}
	return nil
}

// normalized removes the differences that decoding into an any causes, such as the order of an object's members.
func normalized(data []byte) []byte {
	data, _ = jsontext.AppendFormat(nil, data, jsontext.ReorderRawObjects(true), jsontext.CanonicalizeRawFloats(true)) // data is valid
	return data
}

// reencodeJSON decodes data into a value of type t, and encodes that value without checking it.
func reencodeJSON(t reflect.Type, data []byte) (_ []byte, err error) {
	defer recoverMarshaler(&err) // the program itself might never pass such data to its unmarshalers
	v := reflect.New(t).Interface()
	if err := json.Unmarshal(bytes.Clone(data), v, decodeOptions); err != nil { // an unmarshaler might modify its argument
		return nil, err
	}
	return json.Marshal(v, encodeOptions)
}

// recoverMarshaler turns a panic into an error.
func recoverMarshaler(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("a marshaler panicked: %v", p)
	}
}

// decodeAnyNumber decodes a number into an any, and leaves other values to package json.
func decodeAnyNumber(d *jsontext.Decoder, v *any) error {
	if d.PeekKind() != jsontext.KindNumber || *v != nil {
		return errors.ErrUnsupported
	}
	raw, err := d.ReadValue()
	if err != nil {
		return err
	}
	const maxExact = 1 << 53
	text := string(raw)
	if !strings.ContainsAny(text, ".eE") {
		if n, _ := strconv.ParseInt(text, 10, 64); n > maxExact || n < -maxExact { // n saturates on overflow
			*v = jsonv1.Number(text)
			return nil
		}
	}
	*v, err = strconv.ParseFloat(text, 64)
	return err
}
