package client

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"

	"coordd.dev/internal/core"
)

// A Codec encodes and decodes the values in a [Map] or [Chan]. Select one with [WithCodec]. This
// package provides [JSON] and [Raw], and package client/protocodec supports protobuf messages.
//
// [Map.CompareAndSwap] and [Map.CompareAndDelete] compare encoded bytes, so they require a
// deterministic codec. Only with [JSON] do they also accept other encodings of the same value.
type Codec interface {
	// Name returns the codec's name, which must be 1 to 64 bytes long. The cluster stores the name
	// with the object and rejects clients that use a different codec.
	Name() string
	// Marshal returns the encoding of v.
	Marshal(v any) ([]byte, error)
	// Unmarshal decodes data into the value that v points to.
	Unmarshal(data []byte, v any) error
}

// JSON returns the default codec, which uses encoding/json.
//
// JSON encoding silently drops some data, such as unexported fields. The client therefore checks the
// values that it encodes. If encoding drops all of a value's contents, the client returns
// [ErrInvalid]. It returns the same error for a value that cannot be decoded again, such as a non-nil
// error. If encoding drops only part of a value, the client logs a warning once per type.
//
// A type with custom marshalers needs both MarshalJSON and UnmarshalJSON, or both of their text
// counterparts. Give MarshalJSON a value receiver, unless you only ever pass pointers. The client
// decodes a sample of the values that it encodes, and logs a warning once per type if one does not
// survive the round trip. It still sends the value, because the receiver might use another type.
func JSON() Codec { return jsonCodec{} }

// Raw returns a codec that stores []byte and string values unchanged.
func Raw() Codec { return rawCodec{} }

type jsonCodec struct{}

func (jsonCodec) Name() string                       { return "json" }
func (jsonCodec) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (jsonCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

type rawCodec struct{}

func (rawCodec) Name() string { return "raw" }

func (rawCodec) Marshal(v any) ([]byte, error) {
	switch v := v.(type) {
	case []byte:
		return v, nil
	case string:
		return []byte(v), nil
	}
	return nil, fmt.Errorf("%w: raw codec: %T is neither []byte nor string", ErrInvalid, v)
}

func (rawCodec) Unmarshal(data []byte, v any) error {
	switch v := v.(type) {
	case *[]byte:
		*v = data
	case *string:
		*v = string(data)
	case *any:
		*v = data
	default:
		return fmt.Errorf("%w: raw codec: %T is neither *[]byte nor *string", ErrInvalid, v)
	}
	return nil
}

func (h handleConfig) codecOrJSON() Codec {
	if h.codec == nil {
		return JSON()
	}
	return h.codec
}

// encode converts v to the bytes that the cluster stores.
func encode[T any](s *session, c Codec, v T) ([]byte, error) {
	b, err := c.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("%w: encode as %s: %w", ErrInvalid, c.Name(), err)
	}
	if len(b) > core.MaxElement {
		return nil, fmt.Errorf("%w: the value is %d bytes long (maximum %d)", ErrInvalid, len(b), core.MaxElement)
	}
	if _, isJSON := c.(jsonCodec); isJSON {
		err = checkJSON(s, v, b)
	}
	return b, err
}

// decode is the inverse of encode. It can fail, because another program might have stored the value.
func decode[T any](c Codec, data []byte) (v T, err error) {
	if err := c.Unmarshal(data, &v); err != nil {
		return v, fmt.Errorf("decode as %s: %w", c.Name(), err)
	}
	return v, nil
}

func validateCodec(c Codec) error {
	if n := len(c.Name()); n < 1 || n > core.MaxCodec {
		return fmt.Errorf("%w: the codec name is %d bytes long (must be 1 to %d)", ErrInvalid, n, core.MaxCodec)
	}
	return nil
}

// encodeKey converts a map key to text, in the same way that encoding/json encodes object keys.
func encodeKey(key any) (string, error) {
	s, err := textOfKey(key)
	switch {
	case err != nil:
		return "", err
	case len(s) > core.MaxKey:
		return "", fmt.Errorf("%w: the key is %d bytes long (maximum %d)", ErrInvalid, len(s), core.MaxKey)
	}
	return s, nil
}

func textOfKey(key any) (string, error) {
	v := reflect.ValueOf(key)
	if v.IsValid() && v.Kind() == reflect.String {
		return v.String(), nil
	}
	if t, ok := key.(encoding.TextMarshaler); ok {
		b, err := t.MarshalText()
		if err != nil {
			return "", fmt.Errorf("%w: encode key: %w", ErrInvalid, err)
		}
		return string(b), nil
	}
	if !v.IsValid() {
		return "", fmt.Errorf("%w: a key cannot be nil", ErrInvalid)
	}
	switch {
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10), nil
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10), nil
	}
	return "", fmt.Errorf("%w: a key must be a string, an integer or an encoding.TextMarshaler, not a %T", ErrInvalid, key)
}

// decodeKey is the inverse of encodeKey. The keys of a Map[any, V] become strings.
func decodeKey[K comparable](text string) (key K, err error) {
	v := reflect.ValueOf(&key).Elem()
	if v.Kind() == reflect.String {
		v.SetString(text)
		return key, nil
	}
	if t, ok := any(&key).(encoding.TextUnmarshaler); ok {
		if err := t.UnmarshalText([]byte(text)); err != nil {
			return key, fmt.Errorf("decode key %q: %w", text, err)
		}
		return key, nil
	}
	switch {
	case v.Kind() == reflect.Interface:
		if s, ok := any(text).(K); ok {
			return s, nil
		}
	case v.CanInt():
		n, err := strconv.ParseInt(text, 10, v.Type().Bits())
		v.SetInt(n)
		if err != nil {
			return key, fmt.Errorf("decode key: %w", err)
		}
		return key, nil
	case v.CanUint():
		n, err := strconv.ParseUint(text, 10, v.Type().Bits())
		v.SetUint(n)
		if err != nil {
			return key, fmt.Errorf("decode key: %w", err)
		}
		return key, nil
	}
	return key, fmt.Errorf("%w: decode key %q into %T", ErrInvalid, text, key)
}
