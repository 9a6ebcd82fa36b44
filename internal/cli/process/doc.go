// Package process starts the command that coordctl runs, and watches over it.
//
// A [Supervisor] passes signals on to a [Child]. If the hold is lost or the command runs too long, it sends
// TERM and then KILL to the command and to the processes that the command has started. It reports the
// processes that it cannot stop, and daemons, which it leaves alone.
//
// As process 1 of a container, coordctl also does the work of an init process: a [Reaper] waits for orphans.
//
// On Linux the package finds the processes of a command in /proc. On other systems it only knows the
// process group of the command. It never calls the cluster.
package process
