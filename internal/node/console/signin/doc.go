// Package signin decides who a request to the console comes from. It checks the host name, keeps the
// console sessions of people who signed in with a token, and makes and checks CSRF tokens.
//
// Invariants:
//
//  1. The cookie is a random number. The token stays in the memory of this node, and never goes back to
//     the browser. Signing in replaces the cookie, so a cookie that somebody else chose is worth nothing.
//  2. A user is valid only as long as the token or the certificate is. Each request checks that, and an
//     event stream checks it before each event.
//  3. Only signing in takes memory. A CSRF token is a keyed hash of the cookie and the certificate, so
//     visitors without a token need no state.
//  4. A principal that signs in again and again ends its own oldest console sessions, and nobody else's.
//
// The package does not authorize anything: the server does that for each call, as for every client. Console
// sessions belong to one process, and end with it.
package signin
