// Package console serves the pages on which people see who holds what and who waits, and on which they revoke
// sessions and holds. It calls the node's own server through the gateway:
//
//	request -> host, origin, sign-in, CSRF token -> page -> calls in the user's name -> html/template
//
// A page is a function that fills a view, and a template. The same function feeds the page's event stream,
// which sends the changing part again; static/console.js patches it into the document.
//
// Invariants:
//
//  1. Every call carries the user's credentials, so the server authorizes, limits and audits it like any
//     other. The console looks at the rights only to leave out links that would be refused.
//  2. A GET changes nothing. A change is a POST from a page that has said what it ends, and names exactly
//     that: a session by its id, a hold by its call, dead letters by their number, a single one by its id.
//  3. Pages show the state of this node, and cost no log entry. They say so if the node has no leader.
//  4. Nothing runs while no page is open: the only goroutines and timers are those of requests.
//  5. Texts of clients reach the browser only through html/template. The content security policy allows no
//     inline script or style, and nothing from another host.
//
// Package signin identifies users, and package figure draws.
package console
