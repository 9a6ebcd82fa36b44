// Package failpoint kills or delays a process at named points in the code. Tests use it to crash a
// node at a precise moment, such as between a write and its sync, or just before responding to a
// client. The failpoints are listed in points.go, and each is marked by a call:
//
//	failpoint.Here(failpoint.VoteWritten)
//
// In a normal build, Here is an empty function that the compiler removes. With the failpoints build
// tag, an environment variable assigns actions to failpoints:
//
//	go build -tags failpoints ./cmd/coordd
//	COORDD_FAILPOINTS='vote-written=kill@3;log-written=sleep:50ms' ./coordd
//
// Actions:
//
//	kill          send SIGKILL to the process on the first hit
//	kill@3        send SIGKILL on the third hit
//	sleep:200ms   sleep on every hit
//	sleep:2s@5    sleep on the fifth hit only
//
// Each failpoint has exactly one call site. Pure packages such as machine do no I/O and contain no
// failpoints. The tests in test/crash kill a node at each failpoint and check that it recovers.
package failpoint
