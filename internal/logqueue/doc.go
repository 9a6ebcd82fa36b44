// Package logqueue keeps a log from stopping the program that writes it. The reader of a log may stall, as a full
// pipe or a hanging disk does, or it may be gone.
//
// A goroutine writes the lines in order, and runs only while there are some. As long as it keeps up, the
// caller waits for its line, so that a crash loses none. Once a line has taken 20 ms, callers no longer wait
// until the goroutine has caught up. Lines that find the queue full, or cannot be written, are counted, and
// a line with their number follows when the log works again.
//
// Nothing can end a write that hangs, so the goroutine may outlive its owner.
package logqueue
