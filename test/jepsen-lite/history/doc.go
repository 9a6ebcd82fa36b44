// Package history records client operations during a test run and reads them back for the checkers.
//
// Each client process writes a file with one JSON line when it begins an operation and another
// when the operation returns:
//
//	{"id":"c1.7","object":"mutex/a","verb":"lock","call":5120}
//	{"id":"c1.7","object":"mutex/a","verb":"lock","call":5120,"return":5300,"outcome":"ok","token":3}
//
// Invariants:
//
//  1. Timestamps are CLOCK_MONOTONIC nanoseconds, so they are comparable across processes. Clock
//     faults affect only the clocks read by the code under test.
//  2. If a process is killed during an operation, the operation stays in the history. Its outcome is
//     [Unknown] and its Return is [Never].
//  3. A [Failed] operation is guaranteed to have had no effect. If there is any doubt, the outcome is
//     Unknown.
//  4. Each line is appended with a single write. The line survives even if the process is killed
//     immediately afterward.
package history
