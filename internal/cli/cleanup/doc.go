// Package cleanup implements the coordctl commands that report resource usage and reclaim resources:
// "usage", "purge", and the bulk forms of "delete" and "session revoke".
//
// These commands work even at the session limit, because they do not open a session. Each command
// first shows what it plans to remove. It always finishes by reporting what was removed, even after a
// failure or an interruption.
//
// The commands are tested by the scripts in cmd/coordctl/testdata.
package cleanup
