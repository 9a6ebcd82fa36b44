// Package e2e tests what only real processes can show: nodes and clients that are killed with
// SIGKILL or stopped with SIGSTOP, disks that fail, TLS, upgrades, the loss of a whole cluster, and
// clients that attack a node. What virtual time can show is tested with package coordtest instead.
//
//	go test ./test/e2e                                          on raft, with 1% of the attack
//	COORDD_ENGINE=etcd go test ./test/e2e                       on embedded and external etcd
//	go test ./test/e2e -run TestAttack -count=1 -v -args -full  the whole attack: make abuse
//
// The tests wait for events. A time limit only ends a test that hangs, so a slow machine fails
// none.
//
// Some tests need a client in a process of its own, which they can stop or kill. For that they
// start the test binary once more with the name of a role in E2E_ROLE.
package e2e
