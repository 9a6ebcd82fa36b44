// Package crash kills busy nodes at the failpoints defined in internal/platform/failpoint and restarts them.
// Each node must recover without intervention, and the cluster must not lose any acknowledged write.
//
//	go test ./test/crash                 some of the points
//	go test ./test/crash -args -full     all points: make crash
//
// These tests check only the order of the steps and the node's recovery after each step. They cannot
// test the loss of unsynced writes, because SIGKILL does not discard those writes. Package
// test/jepsen-lite/disk simulates that loss.
package crash
