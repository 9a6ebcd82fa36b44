// Package diskspace measures a file system, so that a node's limits, its log and its metrics agree on how much
// space is left.
//
// Free space is what df reports as available, whichever user the process runs as. Reserved blocks never count, because
// a process cannot tell whether it may use them: ext4 withholds some even from root, and all of them from the root of a
// user namespace. Disk quotas are not considered.
package diskspace
