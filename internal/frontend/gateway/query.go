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
	"coordd.dev/internal/rpc/rpcerror"
)

// parseQuery fills req from the parameters of a URL. It also accepts short kind names, such as kind=lock in place of
// protobuf's kind=KIND_LOCK.
func parseQuery(raw string, req proto.Message) error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return rpcerror.New("", err.Error(), "percent-encode the values in the URL")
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
		return cmp.Or(explainQuery(query, req), askToCorrect(err))
	}
	return checkUTF8(req)
}

// checkUTF8 rejects a request if any of its strings is not valid UTF-8. Handlers rely on this check. The JSON and
// protobuf decoders perform it themselves, so the requests that they decode do not need checkUTF8.
func checkUTF8(req proto.Message) error {
	_, err := proto.Marshal(req)
	return askToCorrect(err)
}

// checkQuery returns an error if a parameter does not match any of the fields. grpc-gateway ignores such
// parameters, so a misspelled filter would select everything.
func checkQuery(query url.Values, fields protoreflect.FieldDescriptors) error {
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if findField(fields, name) == nil {
			known := make([]string, fields.Len())
			for i := range known {
				known[i] = fields.Get(i).TextName()
			}
			return fmt.Errorf("the parameter %q is unknown (valid parameters: %s)", name, cmp.Or(strings.Join(known, ", "), "none"))
		}
	}
	return nil
}
