package gateway

import (
	"fmt"
	"net/http"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"sigs.k8s.io/yaml"

	v1 "coordd.dev/api/coord/v1"
)

// A route maps an HTTP path to a gRPC method.
type route struct {
	method  string // GET or POST
	rpc     string // full name of the gRPC method
	request protoreflect.MessageType
	streams bool
}

// findRoute returns the route for a request. If there is none, it writes an error response and returns false.
func (g *Gateway) findRoute(w http.ResponseWriter, r *http.Request) (route, bool) {
	to, ok := g.routes[r.URL.Path]
	switch {
	case !ok:
		writeError(w, http.StatusNotFound, codes.Unimplemented, "request", "the path "+strconv.Quote(r.URL.Path)+" does not exist", "see docs/api.md for the list of paths")
	case r.Method != to.method:
		w.Header().Set("Allow", to.method)
		writeError(w, http.StatusMethodNotAllowed, codes.Unimplemented, "request", "the path does not support this method", "use "+to.method)
	default:
		return to, true
	}
	return route{}, false
}

// newRoutes returns the routes in api/coord/v1/http.yaml, by path.
func newRoutes() (map[string]route, error) {
	var service struct {
		HTTP struct {
			Rules []struct{ Selector, Get, Post string }
		}
	}
	if err := yaml.Unmarshal([]byte(v1.HTTPRules), &service); err != nil {
		return nil, fmt.Errorf("parse http.yaml: %w", err)
	}
	routes := make(map[string]route)
	for _, rule := range service.HTTP.Rules {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(rule.Selector))
		if err != nil {
			return nil, fmt.Errorf("find method %s: %w", rule.Selector, err)
		}
		desc := found.(protoreflect.MethodDescriptor)
		request, err := protoregistry.GlobalTypes.FindMessageByName(desc.Input().FullName())
		if err != nil {
			return nil, fmt.Errorf("find request of %s: %w", rule.Selector, err)
		}
		method, path := http.MethodPost, rule.Post
		if rule.Get != "" {
			method, path = http.MethodGet, rule.Get
		}
		rpc := fmt.Sprintf("/%s/%s", desc.Parent().FullName(), desc.Name())
		routes[path] = route{method, rpc, request, desc.IsStreamingServer()}
	}
	return routes, nil
}
