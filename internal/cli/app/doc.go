// Package app has what all commands of coordctl share. An [App] is one invocation, with its streams, its
// environment and the global flags. The package has no commands, and no state outside an App.
//
// A command reaches the cluster in one of two ways. [App.WithSession] opens a session of the Go client.
// [App.OpenNodes] calls the nodes directly, which also works if no session can be opened.
//
// A command returns a [Failure], which [App.Execute] prints as one line of text or JSON, or an [ExitCode],
// which ends coordctl without a message. Results go to standard output, and everything else to standard
// error.
package app
