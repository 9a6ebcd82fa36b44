package client

import (
	"cmp"
	"encoding"
	"fmt"
	"reflect"
	"strconv"

	"coordd.dev/internal/core"
)

// A Codec encodes and decodes the values in a [Map] or [Chan]. Select one with [WithCodec]. This
// package provides [JSON] and [Raw], and package client/protocodec supports protobuf messages.
//
// [Map.CompareAndSwap] and [Map.CompareAndDelete] compare encoded bytes, so they require a
// deterministic codec.
type Codec interface {
	// Name returns the codec's name, which must be 1 to 64 bytes long. The cluster stores the name
	// with the object and rejects clients that use a different codec.
	Name() string
	// Marshal returns the encoding of v.
	Marshal(v any) ([]byte, error)
	// Unmarshal decodes data into the value that v points to.
	Unmarshal(data []byte, v any) error
}

// Raw returns a codec that stores []byte and string values unchanged. It decodes into an any as a []byte.
func Raw() Codec { return rawCodec{} }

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
func encode[T any](c Codec, v T) (b []byte, err error) {
	if c == JSON() {
		b, err = c.Marshal(new(v)) // a pointer preserves the static type, and makes v addressable
	} else {
		b, err = c.Marshal(v)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: encode as %s: %w", ErrInvalid, c.Name(), err)
	case len(b) > core.MaxElement:
		return nil, fmt.Errorf("%w: the value is %d bytes long (maximum %d)", ErrInvalid, len(b), core.MaxElement)
	}
	return b, nil
}

// decode is the inverse of encode. It can fail, because another program might have stored the value.
func decode[T any](c Codec, data []byte) (v T, err error) {
	if err := c.Unmarshal(data, &v); err != nil {
		return v, &DecodeError{Data: data, Err: fmt.Errorf("decode as %s: %w", c.Name(), err)}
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
func encodeKey[K comparable](key K) (string, error) {
	if _, isString := any(key).(string); !isString && reflect.TypeFor[K]().Kind() == reflect.Interface {
		return "", fmt.Errorf("%w: a key of type %T would be read back as a string; pass a string, or give the Map a concrete key type", ErrInvalid, key)
	}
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
	if v.Kind() == reflect.String {
		return v.String(), nil
	}
	if t, ok := key.(encoding.TextMarshaler); ok {
		b, err := t.MarshalText()
		place := jsonPlace{t: indirect(v.Type()), addressable: true, untyped: true, key: true}
		if err := cmp.Or(err, place.verdict().err); err != nil {
			return "", fmt.Errorf("%w: encode key: %w", ErrInvalid, err)
		}
		return string(b), nil
	}
	switch {
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10), nil
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10), nil
	}
	return "", fmt.Errorf("%w: a key must be a string, an integer or an encoding.TextMarshaler, not a %T", ErrInvalid, key)
}

// decodeKey is the inverse of encodeKey.
func decodeKey[K comparable](text string) (key K, err error) {
	v := reflect.ValueOf(&key).Elem()
	_, marshals := any(key).(encoding.TextMarshaler)
	switch unmarshaler, unmarshals := any(&key).(encoding.TextUnmarshaler); {
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Interface && v.NumMethod() == 0:
		v.Set(reflect.ValueOf(text))
	case marshals && unmarshals:
		err = unmarshaler.UnmarshalText([]byte(text))
	case !marshals && v.CanInt():
		var n int64
		n, err = strconv.ParseInt(text, 10, v.Type().Bits())
		v.SetInt(n)
	case !marshals && v.CanUint():
		var n uint64
		n, err = strconv.ParseUint(text, 10, v.Type().Bits())
		v.SetUint(n)
	default:
		err = fmt.Errorf("%w: %v needs both MarshalText and UnmarshalText", ErrInvalid, v.Type())
	}
	if err != nil {
		err = fmt.Errorf("decode key: %w", err)
	}
	return key, err
}
