package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "coordd.dev/api/coord/v1"
)

// grpc-gateway ignores parameters that it does not know, so a misspelled filter would select everything.
// Its parser can be replaced only for the whole process, so this file checks them before and after it.

type queryKey struct{}

// withQuery puts the parameters of a request into its context, for checkQuery. It also replaces
// kind=lock by kind=KIND_LOCK, the name that protobuf expects.
func withQuery(r *http.Request) (*http.Request, error) {
	if r.URL.RawQuery == "" {
		return r, nil
	}
	if r.Method == http.MethodPost {
		return nil, errors.New("a POST takes no parameters in its URL; put them into the body")
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w; percent-encode the values in the URL", err)
	}
	for i, kind := range query["kind"] {
		full := "KIND_" + strings.ToUpper(kind)
		if _, known := v1.Kind_value[full]; known {
			query["kind"][i] = full
		}
	}
	r.URL.RawQuery = query.Encode()
	return r.WithContext(context.WithValue(r.Context(), queryKey{}, query)), nil
}

// parseQuery is the middleware for withQuery.
func parseQuery(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, path map[string]string) {
		r, err := withQuery(r)
		if err != nil {
			writeError(w, http.StatusBadRequest, codes.InvalidArgument, "request: "+err.Error())
			return
		}
		next(w, r, path)
	}
}

// checkQuery returns an error if the request of ctx has a parameter that is no field of the method's request.
func checkQuery(ctx context.Context, method string) error {
	query, ok := ctx.Value(queryKey{}).(url.Values)
	if !ok {
		return nil
	}
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	if err != nil {
		return fmt.Errorf("check parameters of %s: %w", method, err)
	}
	fields := found.(protoreflect.MethodDescriptor).Input().Fields()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !hasField(fields, name) {
			known := make([]string, fields.Len())
			for i := range known {
				known[i] = fields.Get(i).TextName()
			}
			return status.Errorf(codes.InvalidArgument, "the parameter %q is unknown (this path has %s)", name, cmp.Or(strings.Join(known, ", "), "none"))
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
