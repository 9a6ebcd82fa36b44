// Package run implements the coordctl subcommands that acquire an object and then run a user's command: lock, sem,
// limit, elect, shards, once and cron. It also provides the runner for "recv --ack" and "waitgroup run".
//
// Each subcommand describes what to acquire in a [Claim], which keeps the runner independent of the object's kind.
// A run has these steps:
//
//	Flags.Parse   options.go   validate the command line
//	Under         run.go       look up the command; reject a nested run that would deadlock
//	acquire       acquire.go   open a session, wait for the lock, report who holds it
//	runCommand    run.go       start the command, forward signals, stop it if the lock is lost
//	complete      task.go      record the success of a once, an element or a wait group's task
//	release       run.go       release the lock, close the session
//
// The runner guarantees the following:
//
//  1. The command runs without a shell and inherits the standard streams. coordctl writes its own messages
//     to standard error, one line at a time, and never blocks on those writes. It is silent in normal operation.
//  2. coordctl exits with the command's exit code, or 128+n if signal n terminated the command. Package app
//     lists the other codes. After Ctrl-C, coordctl re-raises SIGINT unless the command handled it; see [app.WithExit].
//  3. The command exits before the lease can expire in the cluster. If the lease cannot be renewed, coordctl sends
//     SIGTERM and then SIGKILL to the command and its subprocesses. --kill-after sets the interval between the two.
//     SIGKILL is sent at the client's lease deadline, which is earlier than the cluster's. Surviving processes are
//     listed on standard error. If coordctl is killed, the command and its subprocesses are killed too.
//  4. If a signal arrives while coordctl is waiting, coordctl exits without leaving any state in the cluster.
//     If the command is already running, coordctl forwards the signal and holds the lock until the command and
//     its subprocesses have exited. SIGTERM is forwarded only after the --grace period. Interrupted work is
//     requeued whatever its exit code, and the attempt does not count as a failure.
//  5. The session is closed at the end of the run. Failing to close it does not affect the exit code.
//     However, if coordctl records a command's success and receives no confirmation from the
//     cluster, the run fails.
//
// The limit subcommand skips the steps that follow "acquire". It holds nothing while the user's
// command runs, so there is no lock to lose. The runner stops the command only if --max-run is
// exceeded.
//
// The shards subcommand relies on the client library to acquire and release shards. It runs one instance of the
// command per shard, concurrently and without standard input; see shards_worker.go.
//
// Writes can still occur after a lock is lost, for two reasons. First, coordctl cannot cancel a write
// that is already in flight. Second, any daemons that the command started keep running, except under
// the shards subcommand. The fencing token protects data in both cases.
package run
