// Package run has the commands of coordctl that run another command when it is its turn: lock, sem, limit,
// elect, shards, once and cron. recv --ack and waitgroup run use its runner too.
//
// A command describes its object in a [Claim], so the runner does not depend on the kind of the object.
// All commands take these steps:
//
//	Flags.Parse   options.go   check the command line
//	Under         run.go       find the command, refuse a run that would wait for itself
//	acquire       acquire.go   open a session, wait for the lock, tell the user who holds it
//	runCommand    run.go       start the command; pass signals on; if the lock is lost, stop the command
//	release       run.go       release the lock, close the session
//
// They keep these promises:
//
//  1. There is no shell. The command has the standard streams of coordctl. coordctl itself writes only
//     to standard error, one line at a time, and is silent as long as all goes well. It never waits for
//     the reader of these lines.
//  2. The exit code is that of the command, or 128+n if signal n ended it. Package app lists the
//     other codes.
//  3. The command has ended before the lease can end in the cluster. It gets TERM --kill-after before
//     the deadline of the client, which is earlier than that of the cluster, and KILL at the deadline;
//     so do the processes that it started. Processes that coordctl cannot or does not stop are named on
//     standard error. If coordctl is killed, so are the command and these processes.
//  4. A signal during the wait leaves nothing behind. Later signals are passed on to the command, TERM
//     after the time of --grace, and the hold lasts until the processes that the command started have ended
//     too. Work that such a signal interrupts is given back, and the attempt does not count.
//  5. The session ends with the run, and the exit code does not depend on whether the cluster confirms
//     that. Only an element of a channel must be acknowledged: if the cluster does not confirm that,
//     the run has failed.
//
// limit shares the path up to acquire. Its command holds nothing, so only --max-run stops it.
//
// shards leaves acquiring and releasing to the client, and runs the command once for each shard, side by side and
// without standard input; see shards_worker.go.
//
// After a loss, only shards stops daemons that the command has started, and coordctl cannot stop a write that
// is under way. The fencing token protects against both.
package run
