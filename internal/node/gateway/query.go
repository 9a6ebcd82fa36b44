package gateway

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/operror"
)

// parseQuery fills req from the parameters of a URL. It also accepts kind=lock for kind=KIND_LOCK, the
// name that protobuf expects.
func parseQuery(raw string, req proto.Message) error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return operror.New("", err.Error(), "percent-encode the values in the URL")
	}
	for i, kind := range query["kind"] {
		full := "KIND_" + strings.ToUpper(kind)
		if _, known := v1.Kind_value[full]; known {
			query["kind"][i] = full
		}
	}
	if err := checkQuery(query, req.ProtoReflect().Descriptor().Fields()); err != nil {
		return askToCorrect(err)
	}
	if err := runtime.PopulateQueryParameters(req, query, &utilities.DoubleArray{}); err != nil {
		return askToCorrect(err)
	}
	return checkUTF8(req)
}

// checkUTF8 refuses a request with a string that is not UTF-8. Handlers rely on this check, which the
// decoders of JSON and protobuf make for other requests.
func checkUTF8(req proto.Message) error {
	_, err := proto.Marshal(req)
	return askToCorrect(err)
}

// checkQuery returns an error if a parameter is none of the fields. grpc-gateway ignores such parameters,
// so a misspelled filter would select everything.
func checkQuery(query url.Values, fields protoreflect.FieldDescriptors) error {
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !hasField(fields, name) {
			known := make([]string, fields.Len())
			for i := range known {
				known[i] = fields.Get(i).TextName()
			}
			return fmt.Errorf("the parameter %q is unknown (valid parameters: %s)", name, cmp.Or(strings.Join(known, ", "), "none"))
		}
	}
	return nil
}

// hasField reports whether a path such as page_size, pageSize or older_than.seconds names a field.
func hasField(fields protoreflect.FieldDescriptors, path string) bool {
	name, rest, nested := strings.Cut(path, ".")
	field := cmp.Or(fields.ByTextName(name), fields.ByJSONName(name))
	return field != nil && (!nested || field.Message() != nil && hasField(field.Message().Fields(), rest))
}
