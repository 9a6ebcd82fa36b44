// Command clientmodule writes the client-only module for `make client-module` and `make packages`. It runs in the root
// of the source tree, and needs neither git nor a download.
//
// Go raises a program's dependencies to the versions in the go.mod of every module that it imports, even those that the
// program does not link. The client-only module is a second module named coordd.dev, with a much shorter go.mod. It
// contains the packages below client and api and those that they import, for all platforms and build tags, without
// tests. Users select it with a replace directive. It must never be served by a module proxy, where its versions would
// collide with those of the full module.
//
// The command deletes or overwrites a file only if an earlier run wrote it and nobody has changed it since.
//
// # Minimum versions
//
// client.mod and client.sum become the module's go.mod and go.sum. Each version is the oldest that passes the client's
// tests and has no known serious bug that affects the client:
//
//	grpc v1.77.0      older versions can hang while closing an unresponsive connection (grpc-go issue 8425)
//	otelgrpc v0.60.0  older versions never end the spans of filtered calls, such as AwaitLeader
//	x/time v0.7.0     older versions handle a rate of zero differently, and fail TestRateDocumentation
//	backoff v5.0.0    the first version of this module
//
// gRPC determines the other versions. It also requires the OpenTelemetry SDK, so raising gRPC upgrades the SDK of every
// user, which can make resource.Merge fail at startup. Therefore, do not raise a version for a vulnerability that only
// affects servers, or code that the client does not call. Users can always select newer versions. These advisories
// match the versions above, but are accepted:
//
//	GO-2026-4762, 6061, 6443  affect gRPC servers and xDS
//	GO-2026-6348              the peer can exhaust memory with tiny frames, but the client's only peers are its nodes
//	GO-2026-5506              affects the extraction of baggage from headers, which the client never does
//
// internal/testenv/arch fails if the client imports a module that client.mod lacks. `make test-packages` compiles the client with
// these versions and runs it against a node. To change a version, run go get and go mod tidy in a generated module, and
// copy its go.mod, without the first line, and its go.sum back. Then run govulncheck there, and run the client's tests
// with the new versions:
//
//	cp go.mod /tmp/oldest.mod && cp go.sum /tmp/oldest.sum
//	awk '/^\t/ { print "replace", $1, "=>", $1, $2 }
//		$1 ~ /\/otel$/ { print "replace", $1 "/sdk =>", $1 "/sdk", $2 }' cmd/internal/clientmodule/client.mod >>/tmp/oldest.mod
//	GOWORK=off go test -modfile=/tmp/oldest.mod -mod=mod ./client/...
package main
