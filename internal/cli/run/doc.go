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
//	release       run.go       release the lock, close the session
//
// The runner guarantees the following:
//
//  1. The command runs without a shell and inherits the standard streams. coordctl writes its own messages
//     to standard error, one line at a time, and never blocks on those writes. It is silent in normal operation.
//  2. coordctl exits with the command's exit code, or 128+n if signal n terminated the command. Package app
//     lists the other codes.
//  3. The command exits before the lease can expire in the cluster. The command and its subprocesses receive
//     SIGKILL at the client's lease deadline, which precedes the cluster's. SIGTERM is sent earlier, leaving
//     them the --kill-after interval to exit. Surviving processes are listed on standard error. If coordctl
//     is killed, the command and its subprocesses are killed too.
//  4. A signal that arrives while coordctl is waiting leaves no state in the cluster. Once the command is
//     running, signals are forwarded to it (SIGTERM only after the --grace period), and the lock is held until
//     its subprocesses have also exited. Interrupted work is requeued without counting the attempt.
//  5. The session is closed at the end of the run. The exit code is the same whether or not the cluster confirms
//     the close. However, a run fails if the cluster does not confirm a channel element's acknowledgement.
//
// The limit subcommand follows these steps only as far as acquire. Its command has no lock to lose, so the runner
// stops it only if it exceeds --max-run.
//
// The shards subcommand relies on the client library to acquire and release shards. It runs one instance of the
// command per shard, concurrently and without standard input; see shards_worker.go.
//
// Writes can still occur after a lock is lost: coordctl cannot cancel a write that is in flight, and only the
// shards subcommand stops daemons that the command has started. The fencing token protects against both cases.
package run
