// Package cleanup implements the coordctl commands that report resource usage and reclaim resources:
// usage, purge, and the bulk forms of delete and "session revoke".
//
// These commands do not open a session, so they work even when the session limit has been reached.
// Each cleanup previews its plan before changing anything, and reports what it removed even if it
// fails or is interrupted.
//
// The commands are tested by the scripts in cmd/coordctl/testdata.
package cleanup
