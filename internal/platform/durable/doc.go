// Package durable creates files and directories that survive a crash or power failure. Syncing a file
// does not persist its directory entry. The functions in this package therefore sync both the contents
// and the parent directory before returning.
//
// Only the owner can read the new files and directories.
//
// A [File] is for a path that the user chooses, where other processes may write too. Its invariants are:
//
//  1. The path holds either its old content or the complete content of one writer.
//  2. Only a regular file is ever replaced, and only if the caller asked for that.
//  3. A killed writer's temporary file is removed by a later writer in the same directory.
package durable
