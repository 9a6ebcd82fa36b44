// Package audit writes the audit log. Each access decision is one line of JSON that records who
// called, what they requested and whether it was allowed.
//
// Record queues an entry, and a background goroutine writes the queue to the file. Close flushes the
// queue and stops the goroutine.
//
// Invariants:
//
//  1. Record never blocks, even if the disk hangs. Entries that arrive while the queue is full are
//     dropped, and a later line reports how many.
//  2. Repeated rejections do not fill the disk. If a rejection recurs within a ten-second window, only
//     the number of repeats is written, at the end of the window. Rejections that differ only in the
//     client's port are treated as identical. Up to 4,096 distinct rejections are tracked; any others
//     are reported only as a total.
//  3. A full disk does not cause calls to fail. If a line cannot be written, it is dropped and the
//     server logs the loss. Writing resumes with the next line.
//
// Access decisions are made by package rights. Log rotation is left to a tool such as logrotate. The
// tool renames the file and sends SIGHUP, and the node then calls Reopen.
package audit
