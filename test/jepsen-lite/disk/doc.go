// Package disk injects disk faults into a node's data directory, using a FUSE file system on top of a
// backing directory. It can discard unsynced data to simulate a power failure, silently corrupt
// files, and make operations fail, hang or slow down.
//
//	d, err := disk.Mount(backingDir, mountPoint, seed)
//	remove := d.Inject(disk.NoSpace()) // every write fails with ENOSPC
//	remove()
//	... kill the node ...
//	d.Crash(disk.LoseAll) // a power failure
//
// Invariants:
//
//  1. The backing directory always matches what processes read. Unsynced changes are tracked in an
//     in-memory undo log. Crash uses this log to roll them back.
//  2. Only fsync and fdatasync make changes durable. Syncing a file persists its contents but not its
//     directory entry. Syncing a directory persists only the entries in that directory. It does not sync
//     the files or the parent directory. Real file systems are usually more forgiving.
//  3. After a failed sync, the affected data is still readable, but later syncs succeed without
//     persisting it. As on Linux, the data must be written again.
//  4. A fault can block an operation. The operation returns when the fault is removed, the calling
//     process is killed, or the disk is unmounted.
//
// Changes to modes, owners and timestamps are immediately durable. Links and cross-directory renames
// are not supported, because coordd does not use them. Syncing a file does not persist writes made
// through a memory mapping.
package disk
