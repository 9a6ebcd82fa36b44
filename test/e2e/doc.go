// Package e2e tests scenarios that require real processes: SIGKILL and SIGSTOP, disk failures, TLS,
// upgrades, the loss of an entire cluster, and abusive clients. Anything that can be tested in
// virtual time uses package coordtest instead.
//
//	go test ./test/e2e                                          on raft, with 1% of the attack
//	COORDD_ENGINE=etcd go test ./test/e2e                       on embedded and external etcd
//	go test ./test/e2e -run TestAttack -count=1 -v -args -full  the whole attack: make abuse
//
// The tests wait for events and use timeouts only to detect hangs, so they also pass on slow
// machines.
//
// Some tests need a separate client process that they can suspend or kill. They re-execute the test
// binary with E2E_ROLE set to the role it should play.
package e2e
