// Package cleanup implements the coordctl commands that report resource usage and reclaim resources:
// "usage", "purge", and the bulk forms of "delete" and "session revoke".
//
// These commands do not open a session, so they work even when the cluster has reached its session
// limit. Each command first shows what it plans to remove. It always finishes by reporting what was
// removed, even if it fails or is interrupted.
//
// The commands are tested by the scripts in cmd/coordctl/testdata.
package cleanup
