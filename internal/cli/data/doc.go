// Package data implements the coordctl subcommands for sharing work and data: waitgroup, map, delete, and the
// channel commands send, recv, close, retry-policy and redrive.
//
// Each subcommand opens a session and closes it before exiting. The subcommands label values with a
// codec name but never encode or decode them. "recv --ack" and "waitgroup run" validate their flags
// and then delegate to package run.
//
// Most tests of the subcommands are the scripts in cmd/coordctl/testdata.
package data
