// Package coordv1 contains the messages and gRPC services of the coordd API, generated from the .proto files.
package coordv1

import _ "embed"

// HTTPRules is the content of http.yaml, which maps the paths of the HTTP/JSON API to gRPC methods.
//
//go:embed http.yaml
var HTTPRules string
