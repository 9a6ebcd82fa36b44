package client_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/client"
)

// A valueGenerator draws a type without marshalers, and then a value and what should arrive in its place.
type valueGenerator struct {
	t     *rapid.T
	lossy bool // the value or its type has a part that JSON cannot preserve
}

func drawOneOf[T any](g *valueGenerator, values ...T) T {
	return rapid.SampledFrom(values).Draw(g.t, "choice")
}

// rarely reports whether to add a lossy part.
func (g *valueGenerator) rarely() bool {
	lossy := rapid.IntRange(0, 30).Draw(g.t, "rarely") == 17
	g.lossy = g.lossy || lossy
	return lossy
}

func (g *valueGenerator) drawType(depth int) reflect.Type {
	kind := reflect.Invalid
	if depth > 0 {
		kind = drawOneOf(g, reflect.Struct, reflect.Slice, reflect.Map, reflect.Pointer, reflect.Array, reflect.Invalid)
	}
	switch kind {
	case reflect.Struct:
		return g.drawStruct(depth)
	case reflect.Slice:
		return reflect.SliceOf(g.drawType(depth - 1))
	case reflect.Map:
		return reflect.MapOf(reflect.TypeOf(drawOneOf[any](g, "", int64(0), uint8(0))), g.drawType(depth-1))
	case reflect.Pointer:
		return reflect.PointerTo(g.drawType(depth - 1))
	case reflect.Array:
		return reflect.ArrayOf(2, g.drawType(depth-1))
	}
	return reflect.TypeOf(drawOneOf[any](g, new(any), new(string), new(int64), new(uint64), new(float64), new(float32), new(bool), new([]byte))).Elem()
}

func (g *valueGenerator) drawStruct(depth int) reflect.Type {
	fields := []reflect.StructField{{Name: "A", Type: reflect.TypeFor[int8]()}}
	for i := range drawOneOf(g, 1, 2, 3) {
		f := reflect.StructField{Name: fmt.Sprint("F", i), Type: g.drawType(depth - 1)}
		if g.rarely() {
			f = drawOneOf(g, reflect.StructField{Name: fmt.Sprint("f", i), Type: reflect.TypeFor[int](), PkgPath: "p"},
				reflect.StructField{Name: f.Name, Type: reflect.TypeFor[int](), Tag: `json:"A"`})
		}
		fields = append(fields, f)
	}
	return reflect.StructOf(fields)
}

func (g *valueGenerator) drawString() string {
	if g.rarely() {
		return drawOneOf(g, "caf\xe9", "\xed\xa0\xbd")
	}
	return rapid.String().Draw(g.t, "string")
}

// fill sets sent to a random value, and want to what should arrive. It returns what should arrive in an any.
func (g *valueGenerator) fill(sent, want reflect.Value, depth int) (untyped any) {
	switch t := sent.Type(); t.Kind() {
	case reflect.Interface:
		if depth > 0 {
			inner := g.drawType(depth - 1)
			v := reflect.New(inner).Elem()
			untyped = g.fill(v, reflect.New(inner).Elem(), depth-1)
			if v.Kind() != reflect.Interface || !v.IsNil() {
				sent.Set(v)
			}
		}
		if untyped != nil {
			want.Set(reflect.ValueOf(untyped))
		}
		return untyped
	case reflect.Pointer:
		if drawOneOf(g, true, false) {
			sent.Set(reflect.New(t.Elem()))
			target := reflect.New(t.Elem())
			if untyped = g.fill(sent.Elem(), target.Elem(), depth); untyped != nil { // a pointer to nil arrives as nil
				want.Set(target)
			}
		}
		return untyped
	case reflect.Struct:
		object := map[string]any{}
		for f := range t.Fields() {
			if f.IsExported() {
				object[f.Name] = g.fill(sent.FieldByIndex(f.Index), want.FieldByIndex(f.Index), depth)
			}
		}
		return object
	case reflect.Map, reflect.Slice, reflect.Array:
		return g.fillContainer(sent, want, depth)
	}
	untyped = g.fillScalar(sent)
	want.Set(sent)
	return untyped
}

func (g *valueGenerator) fillContainer(sent, want reflect.Value, depth int) (untyped any) {
	t, n := sent.Type(), drawOneOf(g, 1, 2, 0, -1)
	switch {
	case t.Kind() == reflect.Array:
	case n < 0:
		return nil
	case t.Kind() == reflect.Slice:
		sent.Set(reflect.MakeSlice(t, n, n))
		want.Set(reflect.MakeSlice(t, n, n))
	default:
		sent.Set(reflect.MakeMap(t))
		want.Set(reflect.MakeMap(t))
		object := map[string]any{}
		for range n {
			key, s, w := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem(), reflect.New(t.Elem()).Elem()
			if g.fillScalar(key); !sent.MapIndex(key).IsValid() {
				object[fmt.Sprint(key)] = g.fill(s, w, depth)
				sent.SetMapIndex(key, s)
				want.SetMapIndex(key, w)
			}
		}
		return object
	}
	list := []any{}
	for i := range sent.Len() {
		list = append(list, g.fill(sent.Index(i), want.Index(i), depth))
	}
	if b, ok := sent.Interface().([]byte); ok {
		return base64.StdEncoding.EncodeToString(b)
	}
	return list
}

func (g *valueGenerator) fillScalar(v reflect.Value) (untyped any) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(g.drawString())
	case v.Kind() == reflect.Bool:
		v.SetBool(drawOneOf(g, true, false))
	case v.CanInt():
		v.SetInt(rapid.Int64().Draw(g.t, "int"))
		return untypedNumber(fmt.Sprint(v))
	case v.CanUint():
		v.SetUint(rapid.Uint64().Draw(g.t, "uint"))
		return untypedNumber(fmt.Sprint(v))
	case g.rarely():
		v.SetFloat(drawOneOf(g, math.NaN(), math.Inf(-1)))
	default:
		if v.SetFloat(rapid.Float64().Draw(g.t, "float")); math.IsInf(v.Float(), 0) {
			v.SetFloat(math.MaxFloat32)
		}
		text, _ := json.Marshal(v.Interface())
		return untypedNumber(string(text))
	}
	return v.Interface()
}

// untypedNumber returns what the documentation promises for a JSON number in an any.
func untypedNumber(text string) any {
	const maxExact = "9007199254740992"
	digits := strings.TrimPrefix(text, "-")
	if strings.Trim(digits, "0123456789") == "" && (len(digits) > len(maxExact) || len(digits) == len(maxExact) && digits > maxExact) {
		return json.Number(text)
	}
	f, _ := strconv.ParseFloat(text, 64)
	return f
}

func TestValuesArriveEqualOrAreRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 50 {
			g := &valueGenerator{t: t}
			typ := g.drawType(3)
			sent, want, got := reflect.New(typ), reflect.New(typ), reflect.New(typ)
			g.fill(sent.Elem(), want.Elem(), 3)
			data, err := client.JSON().Marshal(sent.Interface())
			if (err != nil) != g.lossy {
				t.Fatalf("%#v has a lossy part: %t, but Marshal returned %s, %v", sent.Elem(), g.lossy, data, err)
			}
			if err != nil {
				continue
			}
			if err := client.JSON().Unmarshal(data, got.Interface()); err != nil || !reflect.DeepEqual(got.Interface(), want.Interface()) {
				t.Fatalf("%s was decoded as %#v, %v, want %#v", data, got.Elem(), err, want.Elem())
			}
		}
	})
}
