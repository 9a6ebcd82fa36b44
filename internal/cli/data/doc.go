// Package data has the commands of coordctl that share work and data: send, recv, close, retry-policy and
// redrive for channels, waitgroup, map, and delete.
//
// Each opens a session and closes it before it ends. The commands do not decode values: they pass the bytes
// on under the name of a codec. recv --ack and waitgroup run leave the rest to package run once they have
// checked their flags. The scripts in cmd/coordctl/testdata test the commands.
package data
