// Package differential checks that the Go client behaves like Go's own synchronization primitives.
//
// It generates random programs over Mutex, RWMutex, WaitGroup, Once, Cond, Map, channels and select. Each step of a
// program is one call in a new goroutine. A program first runs on three clients in a synctest bubble, and then on the
// standard library. After each step, the same calls must have returned or panicked, with the same results.
//
// If several cases of a select are ready, either implementation may choose any of them. To keep the
// two runs comparable, the test makes the standard library version take the case that the cluster
// chose. The test fails if that case is not ready. Any other difference in behaviour must be
// documented under "Differences from sync" in docs/go.md.
//
// To run more programs, or to repeat a failure:
//
//	go test -trimpath ./test/differential -timeout 1h -args -seed 1 -programs 100000
//	go test -trimpath ./test/differential -args -seed SEED -programs 1
package differential
