// Package process starts and supervises the command that coordctl runs. Together, the command and all
// its subprocesses are called a job.
//
//	coordctl            owns the session; its [Supervisor] forwards signals and decides when the job is finished
//	├─ coord-keeper     starts the command and adopts its orphans; kills the job if coordctl dies
//	│  └─ the command   runs in its own process group, or in coordctl's if there is a terminal
//	└─ coord-witness    detects signals sent to the whole process group (only if there is a terminal)
//
// The keeper and the witness are both the coordctl executable running under a different name; see
// [RunHelper]. The keeper runs outside coordctl's process group, so it survives a SIGKILL sent to that
// group.
//
// A job ends in one of four ways:
//
//   - The command exits on its own. The supervisor reports any remaining subprocesses except daemons, but
//     neither stops them nor waits for them.
//   - A signal cancels the job. The supervisor waits indefinitely for all of the job's processes to exit.
//   - The lock is lost, the command times out, or the grace period expires. The supervisor sends
//     SIGTERM and then SIGKILL, but leaves daemons running. It reports those daemons and any processes
//     that it could not stop.
//   - coordctl dies. The keeper immediately kills all of the job's processes.
//
// Several jobs can run concurrently, each under its own keeper. Stricter rules apply in that case; see
// [NewConfinedLauncher].
//
// On Linux, the package finds a job's processes through /proc. On other systems, it tracks the
// command's process group instead. If the command does not have its own group, only the command itself
// is tracked.
//
// The package never contacts the cluster.
package process
