// Package differential checks that the Go client behaves like Go's own synchronization primitives.
//
// It generates random programs over Mutex, RWMutex, WaitGroup, Once, Cond, Map, channels and select. Each step of a
// program is one call in a new goroutine. A program first runs on three clients in a synctest bubble, and then on the
// standard library. After each step, the same calls must have returned or panicked, with the same results.
//
// If several cases of a select statement are ready, the two implementations might choose different
// ones. To keep the runs comparable, the test forces the native Go run to choose the same case as the
// cluster. If that case is not ready in the native run, the test fails. Any other difference in
// behaviour must be documented under "Differences from sync" or "Values" in docs/go.md.
//
// To run more programs, or to repeat a failure:
//
//	go test -trimpath ./test/differential -timeout 1h -args -seed 1 -programs 100000
//	go test -trimpath ./test/differential -args -seed SEED -programs 1
package differential
