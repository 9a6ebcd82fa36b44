// Package oidc verifies the JSON Web Tokens (JWTs) that platforms such as Kubernetes, GitHub Actions and
// GitLab issue to their workloads. A [Keyring] keeps the issuers' public keys up to date, and a [Verifier]
// checks tokens against them.
//
// Invariants:
//
//  1. Keys come only from a configured [Source]. URLs and keys inside a token are ignored.
//  2. Several issuers can share an "iss" value, as Kubernetes clusters often do. The key that verifies a
//     token decides which issuer it belongs to.
//  3. A key stays valid until a successful fetch omits it, even across restarts. An issuer outage therefore
//     does not affect the tokens that have already been issued.
//  4. Every 10 seconds, unknown key IDs trigger at most one fetch per source. Invalid signatures and unknown
//     Kubernetes issuers together trigger at most one more.
//  5. A token with an unknown key ID is rejected only if the keys were fetched after the token was
//     signed. Otherwise the issuer might have rotated its key, so the error is [ErrUnavailable].
//  6. Tokens are never stored, logged or included in errors.
//  7. A Kubernetes source accepts only "iss" values that its API server has advertised to this node. A
//     previous value stays valid for the tokens issued until an hour after the change, even across restarts.
//  8. A fetch that returns no usable key revokes all keys, and [Verifier.Status] reports it as an error.
//
// Package rights maps verified tokens to principals and caches the results.
package oidc
