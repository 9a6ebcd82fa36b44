// Package bench implements coordctl bench, which measures a cluster by acquiring and releasing locks in a loop.
//
// The benchmark uses random lock names to avoid conflicts with other clients. It also verifies that no two
// goroutines hold the same lock at the same time. Memory use is independent of how long it runs.
package bench
