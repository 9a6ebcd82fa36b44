// Coordctl is the command-line client for coordd. It runs commands under locks, semaphores and
// elections, and provides access to channels, wait groups and maps. Operators also use it to inspect
// and manage a cluster.
//
//	coordctl lock deploy -- ./deploy.sh
//	coordctl recv --ack jobs -- ./work.sh
//	coordctl explain deploy
//	coordctl status
//
// This package assembles the command tree, help and shell completion. The commands are implemented
// under internal/cli:
//
//	app       shared infrastructure: global flags, connections, errors, output
//	process   child process supervision
//	run       lock, sem, limit, elect, shards, once, cron; the runner for recv --ack and waitgroup run
//	data      send, recv, close, retry-policy, redrive, waitgroup, map, delete
//	inspect   get, describe, explain, top, session, unlock, can-i
//	admin     status, debug, member, snapshot, upgrade, cert, token
//	cleanup   usage, purge; the bulk forms of delete and session revoke
//	bench     bench
//
// The tests in this package run coordctl the way a user would. Most are scripts in testdata.
package main
