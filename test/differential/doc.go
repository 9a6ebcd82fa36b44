// Package differential compares the Go client with Go itself.
//
// It generates random programs over Mutex, RWMutex, WaitGroup, Once, Cond, Map, channels and select. Each step of a
// program is one call in a new goroutine. A program first runs on three clients in a synctest bubble, and then on the
// standard library. After each step, the same calls must have returned or panicked, with the same results.
//
// If a select has several ready cases, the second run takes the one that the cluster chose, and fails unless it is
// ready. Any other difference must be in the table "Differences from sync" of docs/go.md, which the tests cite.
//
// To run more programs, or to repeat a failure:
//
//	go test -trimpath ./test/differential -timeout 1h -args -seed 1 -programs 100000
//	go test -trimpath ./test/differential -args -seed SEED -programs 1
package differential
