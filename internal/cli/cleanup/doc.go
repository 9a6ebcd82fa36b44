// Package cleanup has the commands of coordctl that show who uses the limits of the cluster, and free them: usage,
// purge, and the forms of delete and session revoke that work on many things.
//
// None of them opens a session, so they work when no session is left. A cleanup shows its whole plan before it
// changes anything, and says what it has done however it ends. The scripts in cmd/coordctl/testdata test the commands.
package cleanup
