// Package oidctest provides a token issuer for tests and simulations. The issuer signs real JWTs and serves
// its keys through OpenID Connect Discovery. It works in real or virtual time, on any listener.
package oidctest
