// Package process starts the command that coordctl runs, and watches over its job: the command and all
// processes that it starts.
//
//	coordctl            has the session; a [Supervisor] passes signals on, and decides when the job is over
//	├─ coord-keeper     starts the command and adopts its orphans; kills the job if coordctl dies
//	│  └─ the command   in a process group of its own, or with a terminal in that of coordctl
//	└─ coord-witness    only with a terminal: tells whether a signal went to the whole process group
//
// Both helpers are the program of coordctl under another name; see [RunHelper]. The keeper is outside the process
// group of coordctl, so it survives a KILL to that group.
//
// A job ends in one of four ways:
//
//   - The command ends by itself. What it leaves behind is neither stopped nor waited for.
//   - A signal cancels it. The supervisor waits for all its processes, however long they take.
//   - The hold is lost, the command runs too long, or its grace period is over. The supervisor sends TERM and then KILL.
//     It reports the processes that it cannot stop, and daemons, which it leaves alone.
//   - coordctl dies. The keeper kills all its processes at once.
//
// Several jobs can run side by side, each below its own keeper. [NewConfinedLauncher] has their stricter rules.
//
// On Linux the package finds the processes of a job in /proc. On other systems it only knows the command, and
// its process group if it has one. The package never calls the cluster.
package process
