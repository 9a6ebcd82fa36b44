// Coordctl is the command line of coordd. It runs commands under locks, semaphores and elections, uses
// channels, wait groups and maps, and shows and manages a cluster.
//
//	coordctl lock deploy -- ./deploy.sh
//	coordctl recv --ack jobs -- ./work.sh
//	coordctl explain deploy
//	coordctl status
//
// # How a command runs under a lock
//
// lock, sem, elect, recv --ack and waitgroup run share one path:
//
//	parseRunOptions   flags.go      check the command line
//	runWithHold       run.go        find the command, refuse a run that would wait for itself
//	acquire           acquire.go    open a session, wait for the lock, tell the user who holds it
//	runCommand        run.go        start the command with its environment
//	supervise         supervise.go  pass signals on; if the lock is lost, stop the command
//	release           run.go        release the lock, close the session
//
// They keep these promises:
//
//  1. There is no shell. The command has the standard streams of coordctl. coordctl itself writes only
//     to standard error, one line at a time, and is silent as long as all goes well.
//  2. The exit code is that of the command, or 128+n if signal n ended it. Other codes are listed in
//     failure.go.
//  3. The command has ended before the lease can end in the cluster. It gets TERM --kill-after before
//     the deadline of the client, which is earlier than that of the cluster, and KILL at the deadline;
//     so do the processes that it started. Processes that coordctl cannot or does not stop are named on
//     standard error. On Linux, the kernel kills the command if coordctl is killed, unless the command
//     has changed its user.
//  4. A signal during the wait leaves nothing behind. Later signals are passed on to the command.
//  5. The session ends with the run, and the exit code does not depend on whether the cluster confirms
//     that. Only an element of a channel must be acknowledged: if the cluster does not confirm that,
//     the run has failed.
//
// limit shares the path up to acquire. Its command holds nothing, so only --max-run stops it.
//
// As process 1 of a container, coordctl also does the work of an init process: it waits for orphans,
// passes signals on, and ends when its command ends.
//
// It does not stop daemons that the command has started, and it cannot stop a write that is under way.
// The fencing token protects against both.
//
// # How it shows the cluster
//
// get, describe and explain call the nodes directly, without a session, so they also work if no session
// can be opened.
//
//  1. Results go to standard output, and everything else to standard error. Strings that clients choose
//     cannot act on the terminal. JSON has them unchanged, with ids and tokens as strings.
//  2. Memory does not grow with the length of a list.
//  3. With -w, they continue after an outage from the last revision. If changes were missed, they say
//     so and show the present state again.
//
// # Where to find the code
//
// Each command has a file with its name; send.go also has close. These files are shared:
//
//	main.go, usage.go, flags.go   command tree, wrong command lines, flags
//	failure.go, output.go         errors and exit codes; tables, JSON and the format of values
//	connection.go, nodes.go       endpoints, TLS and token; calls to the nodes
//	progress.go                   what a user reads during a wait
//	calls.go                      sessions for commands that run no other command
//	child.go, process_*.go        the command's process, and those that it starts
//	tick.go                       schedules and ticks of once and cron
//	lineage.go                    what outer coordctl processes hold
//	complete*.go                  what shells offer when the user presses TAB
//	kinds.go, watch.go            names and states of objects; streams of changes
//	redis.go                      how the keys of Redis clients are shown
package main
