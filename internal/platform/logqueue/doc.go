// Package logqueue keeps logging from blocking a program when the log's destination stalls or
// disappears. Typical causes are a full pipe or a hung disk.
//
// A background goroutine writes queued lines in order and exits when the queue is empty. Callers
// normally wait for their line to be written, so no lines are lost in a crash. If a write takes more
// than 20 ms, logging becomes asynchronous until the goroutine catches up.
//
// A line is dropped if the queue is full or the write fails. The number of dropped lines is logged when the
// destination recovers.
//
// A blocked write cannot be interrupted, so the goroutine might outlive its owner.
package logqueue
