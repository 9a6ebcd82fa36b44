// Package audit writes the audit log: one line of JSON for each decision about a call, with who
// called, what they wanted and whether they were allowed to.
//
// Record puts an entry into a queue, and one goroutine writes the queue to the file. Close stops this
// goroutine after it has written all earlier entries.
//
// Invariants:
//
//  1. Record never blocks, even if the disk hangs. Entries that come while the queue is full are
//     counted, and a later line has their number.
//  2. Repeated refusals do not fill the disk. If a refusal is equal to one of the last ten seconds,
//     except for the client's port, it is counted instead of written. The number is written at the
//     end of the ten seconds. At most 4,096 different refusals are tracked; of the others only the
//     number is written.
//  3. A full disk does not stop calls. A line that cannot be written is lost, the server's log says
//     so, and the next line is tried again.
//
// The package does not decide anything; package rights does. It does not rotate the file either: a
// program such as logrotate renames it and sends SIGHUP, which leads to Reopen.
package audit
