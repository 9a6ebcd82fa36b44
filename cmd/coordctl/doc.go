// Coordctl is the command line of coordd. It runs commands under locks, semaphores and elections, uses
// channels, wait groups and maps, and shows and manages a cluster.
//
//	coordctl lock deploy -- ./deploy.sh
//	coordctl recv --ack jobs -- ./work.sh
//	coordctl explain deploy
//	coordctl status
//
// This package has the tree of commands, its help, and completion. The commands are below internal/cli:
//
//	app       one invocation: streams, global flags, failures, output, connections
//	process   a child process, its keeper and its supervisor
//	run       lock, sem, limit, elect, once, cron; the runner that recv --ack and waitgroup run use too
//	data      send, recv, close, retry-policy, redrive, waitgroup, map, delete
//	inspect   get, describe, explain, top, session, unlock
//	admin     status, debug, member, snapshot, cert, token
//	bench     bench
//
// The tests of this package run coordctl as a user does. Most of them are the scripts in testdata.
package main
