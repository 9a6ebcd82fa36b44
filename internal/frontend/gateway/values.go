package gateway

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"coordd.dev/internal/rpc/rpcerror"
)

// The decoders reject an invalid enum, duration or byte string without saying what is valid. After a request has failed
// to decode, the functions in this file look for such a value by decoding one field at a time.

const (
	durationType = "google.protobuf.Duration"

	maxValueBytes = 64 // longest value that an error message quotes in full
)

// explainQuery looks for a parameter with an invalid value, and returns an error that describes the valid
// form. It returns nil if it finds none.
func explainQuery(query url.Values, req proto.Message) error {
	for _, name := range slices.Sorted(maps.Keys(query)) {
		field := findField(req.ProtoReflect().Descriptor().Fields(), name)
		form := validForm(field)
		if form == "" {
			continue
		}
		if name == "kind" { // see parseQuery
			form = strings.ToLower(strings.ReplaceAll(form, "KIND_", ""))
		}
		for _, value := range query[name] {
			if runtime.PopulateQueryParameters(req.ProtoReflect().New().Interface(), url.Values{name: {value}}, &utilities.DoubleArray{}) != nil {
				return invalidValue(name, strconv.Quote(value), form)
			}
		}
	}
	return nil
}

// explainJSON is like explainQuery, but for the JSON encoding of a message of m's type. The error message
// prefixes field names with path.
func explainJSON(text []byte, m protoreflect.Message, path string) error {
	var object map[string]json.RawMessage
	_ = json.Unmarshal(text, &object) // the caller reports malformed JSON
	for _, name := range slices.Sorted(maps.Keys(object)) {
		field, value := fieldByName(m.Descriptor().Fields(), name), object[name]
		var err error
		switch {
		case field == nil, field.IsMap():
		case validForm(field) != "":
			if protojson.Unmarshal(slices.Concat([]byte(`{"`+name+`":`), value, []byte("}")), m.New().Interface()) != nil {
				err = invalidValue(path+name, string(value), validForm(field))
			}
		case field.Message() == nil:
		case field.IsList():
			var items []json.RawMessage
			_ = json.Unmarshal(value, &items) // as above
			itemType := m.NewField(field).List().NewElement().Message()
			for i := 0; i < len(items) && err == nil; i++ {
				err = explainJSON(items[i], itemType, path+name+".")
			}
		default:
			err = explainJSON(value, m.NewField(field).Message(), path+name+".")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// validForm says how to write a field's value in JSON. It returns "" if the decoder's own error is clear enough.
func validForm(field protoreflect.FieldDescriptor) string {
	switch {
	case field.Enum() != nil:
		var names []string
		for i, values := 0, field.Enum().Values(); i < values.Len(); i++ {
			if name := string(values.Get(i).Name()); !strings.HasSuffix(name, "_UNSPECIFIED") {
				names = append(names, name)
			}
		}
		return "use one of " + strings.Join(names, ", ")
	case field.Kind() == protoreflect.BytesKind:
		return "use base64"
	case field.Message() != nil && field.Message().FullName() == durationType:
		return `use a string of seconds that ends in "s", such as "300s" or "0.5s"`
	}
	return ""
}

func invalidValue(name, value, form string) error {
	if len(value) > maxValueBytes {
		value = value[:maxValueBytes] + "..."
	}
	return rpcerror.New("", "invalid value "+strings.ToValidUTF8(value, "")+" for "+name, form)
}

// findField returns the field at a path such as page_size, pageSize or older_than.seconds, or nil if there is none.
func findField(fields protoreflect.FieldDescriptors, path string) protoreflect.FieldDescriptor {
	name, rest, nested := strings.Cut(path, ".")
	switch field := fieldByName(fields, name); {
	case !nested:
		return field
	case field == nil, field.Message() == nil:
		return nil
	default:
		return findField(field.Message().Fields(), rest)
	}
}

func fieldByName(fields protoreflect.FieldDescriptors, name string) protoreflect.FieldDescriptor {
	return cmp.Or(fields.ByTextName(name), fields.ByJSONName(name))
}
