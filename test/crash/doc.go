// Package crash kills busy nodes at the failpoints defined in internal/failpoint and restarts them.
// Each node must recover without intervention, and the cluster must not lose any acknowledged write.
//
//	go test ./test/crash                 some of the points
//	go test ./test/crash -args -full     all points: make crash
//
// SIGKILL does not discard unsynced writes, so these tests check only that steps happen in the right
// order and that a node can recover after each one. Package test/jepsen-lite/disk simulates the loss
// of unsynced data.
package crash
