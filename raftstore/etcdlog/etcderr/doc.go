// Package etcderr classifies the errors of etcd's client by what they say about the outcome of a request.
// All code that decides whether to retry a request to etcd uses it.
//
// A class describes one attempt. A request has definitely failed only if none of its attempts was [Unknown].
//
// Errors are recognized by their message, because gRPC codes are not enough: etcd uses Unavailable both
// before and after it proposes a request, sends some errors with the code Unknown, and has changed codes
// between versions. A test fails if etcd's source defines an error that is not listed here.
package etcderr
