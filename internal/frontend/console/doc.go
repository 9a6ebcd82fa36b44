// Package console serves the web console, where operators inspect holders and waiters, revoke sessions
// and holds, and repair queues. It calls the local node's server through the gateway:
//
//	request -> check host, origin, sign-in, CSRF token -> page -> API calls as the user -> html/template
//
// Each page consists of a template and a function that loads its data. For live updates, the console
// calls that function again and sends the dynamic part of the page over an event stream. In the
// browser, static/console.js applies each update to the document.
//
// Live pages refresh every 2 seconds. To limit the overhead, a busy node increases this interval to as much as
// 30 seconds. The Usage page does not refresh automatically, because each refresh scans the node's entire state.
// Waiting times are estimated from the median of recent hold times. The graph of waits shows up to 30 objects.
//
// # Shard sets
//
// A node recognizes a semaphore as a shard set when one of the shards has an owner. It remembers up to 10,000
// sets, but only in memory (see internal/server/replica). A user who cannot read the semaphore sees the shards as
// ordinary elections. Up to 100 workers and 100 standbys are listed, and any further clients are included only in
// the standby count. It is normal for workers to be on standby or waiting for a shard, so the Waits page shows a
// count of these workers instead of listing them.
//
// # Invariants
//
//  1. Every API call carries the user's credentials, so the server authorizes, limits and audits it like
//     any other call. The console checks permissions only to hide links that the user cannot use.
//  2. GET requests have no side effects. Every change is a POST from a confirmation page that describes
//     its effect. The request identifies exactly what was confirmed: a session id, the call that acquired
//     a hold, a number of dead letters, or the id of a single dead letter or job.
//  3. Submitting the same form twice has the effect of submitting it once, and shows the first result. The
//     result has its own URL, so reloading it repeats nothing. See forms.go.
//  4. Pages show this node's local state and do not write to the Raft log. They display a warning if the
//     node has no leader.
//  5. The console does no background work. Every goroutine and timer belongs to a request.
//  6. Client-supplied text reaches the browser only through html/template. The content security policy
//     forbids inline scripts, inline styles and resources from other hosts.
//
// Package signin authenticates users, and package figure draws the graphs and charts.
package console
