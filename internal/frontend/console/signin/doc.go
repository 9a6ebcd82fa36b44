// Package signin authenticates console requests. It validates the host name, stores the console sessions
// of users who signed in with a token, and issues and verifies CSRF tokens.
//
// Invariants:
//
//  1. The cookie is a random value. The user's token stays in this node's memory and is never sent back to
//     the browser. Signing in replaces the cookie, which prevents session fixation.
//  2. A user stays signed in only while their token or certificate is valid. This is checked on every
//     request, and before every event in an event stream.
//  3. Only signed-in users consume memory. A CSRF token is a keyed hash of the cookie and the certificate,
//     so the node stores nothing for other visitors.
//  4. If a principal signs in too many times, its oldest console sessions are evicted. Other
//     principals are not affected.
//
// Authorization is left to the server, which checks each call as it does for any client. Console sessions
// are local to one process and are lost when it exits.
package signin
