// Package durable creates files and directories that survive a crash or power failure. Syncing a file
// does not persist its directory entry. The functions in this package therefore sync both the contents
// and the parent directory before returning.
//
// Only the owner can read the new files and directories.
package durable
