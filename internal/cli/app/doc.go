// Package app provides the infrastructure shared by all coordctl commands. An [App] represents one
// invocation, with its standard streams, environment and global flags. The package defines no commands
// and keeps no global state.
//
// # Calling the cluster
//
// Commands that need a session use [App.WithSession], which dials the Go client. Other commands call
// the nodes directly through [Nodes], so they work even when no session can be opened:
//
//   - [Nodes.Stream] verifies that the endpoints belong to one cluster, then tries each endpoint in
//     turn. It also records whether a failed call might have taken effect. The other three methods are
//     built on Stream.
//   - [Nodes.Call] makes a unary call, dividing --timeout among the endpoints.
//   - [Nodes.Retry] retries an idempotent call until --timeout expires, for example to ride out a
//     leader change.
//   - [Nodes.Watch] follows a stream of changes. After an outage, it reconnects with backoff and
//     resumes from the last revision.
//
// # Reporting errors
//
// A command reports an error by returning a [Failure], which [App.Execute] prints as one line of text
// or JSON. To exit without a message, it returns an [ExitCode]. Results go to standard output;
// everything else goes to standard error.
//
// [Explain] extracts a Failure's reason and hint from a client or node error. [CallError],
// [SessionError] and [DialError] also choose the exit code. To handle a specific error, test
// Failure.Err with [errors.Is] or [ReasonOf]. Never match on the message text.
package app
