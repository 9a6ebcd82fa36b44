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
//  4. Tokens trigger at most one fetch per source every 10 seconds.
//  5. A token with an unknown key is rejected only if the keys were fetched after the token was signed.
//     Otherwise the issuer might have rotated its key, so the error is [ErrUnavailable].
//  6. Tokens are never stored, logged or included in errors.
//
// Package rights maps verified tokens to principals and caches the results.
package oidc
