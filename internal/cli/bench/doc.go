// Package bench has coordctl bench, which locks and unlocks in a loop to measure a cluster.
//
// A run uses locks with random names, so it does not disturb other clients' locks. It also checks that no two
// goroutines held a lock at the same time. Its memory does not grow with its duration.
package bench
