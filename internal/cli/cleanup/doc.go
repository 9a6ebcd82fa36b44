// Package cleanup implements the coordctl commands that report resource usage and reclaim resources:
// "usage", "purge", and the bulk forms of "delete" and "session revoke".
//
// These commands do not open a session, so they work even when the session limit has been reached.
// Before removing anything, a command shows what it plans to remove. Afterwards, it reports what was
// removed, even after a failure or an interruption.
//
// The commands are tested by the scripts in cmd/coordctl/testdata.
package cleanup
