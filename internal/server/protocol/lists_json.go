package protocol

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// ClipJSONLists is like [ClipLists], but for a request in JSON. It does not look into the elements of a list, because
// only frames have nested lists, and the JSON API has no frames.
func ClipJSONLists(text []byte, request protoreflect.MessageDescriptor) ([]byte, error) {
	if bytes.Count(text, []byte(",")) <= maxUnclipped/2 { // this is much faster than parsing large elements
		return text, nil
	}
	return clipJSONMessage(text, request)
}

func clipJSONMessage(text []byte, request protoreflect.MessageDescriptor) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	if first, _ := d.Token(); first != json.Delim('{') {
		return text, nil // the decoder stops here too
	}
	var out []byte
	copied, fields := 0, request.Fields() // out replaces text[:copied]
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		name, _ := key.(string)
		kept, err := clipJSONValue(value, cmp.Or(fields.ByJSONName(name), fields.ByTextName(name)))
		if err != nil {
			return nil, err
		}
		if end := int(d.InputOffset()); len(kept) < len(value) {
			out, copied = append(append(out, text[copied:end-len(value)]...), kept...), end
		}
	}
	if copied == 0 {
		return text, nil
	}
	return append(out, text[copied:]...), nil
}

// clipJSONValue clips the well-formed value of a field. The descriptor is nil for an unknown field.
func clipJSONValue(value []byte, field protoreflect.FieldDescriptor) ([]byte, error) {
	switch {
	case field == nil:
	case field.IsList() && value[0] == '[', field.IsMap() && value[0] == '{':
		return clipJSONList(value, limitOf(field).elements)
	case field.Message() != nil:
		return clipJSONMessage(value, field.Message())
	}
	return value, nil
}

// clipJSONList keeps the first limit+1 members of a well-formed array or object.
func clipJSONList(list []byte, limit int) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(list))
	opening, err := d.Token()
	var member json.RawMessage
	for n := 0; err == nil && d.More(); n++ {
		if n > limit {
			return slices.Concat(list[:d.InputOffset()], list[len(list)-1:]), nil
		}
		if opening == json.Delim('{') {
			_, err = d.Token() // the key
		}
		err = cmp.Or(err, d.Decode(&member))
	}
	return list, err
}
