// Package durable creates files and directories that survive a crash or power failure. Its functions
// sync both the contents and the parent directory before returning, because syncing a file does not
// persist its directory entry.
//
// Only the owner can read the new files and directories.
package durable
