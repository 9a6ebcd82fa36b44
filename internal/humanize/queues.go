package humanize

import (
	"fmt"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A QueueProblem is a reason why a channel's jobs are not getting done. Its value is a short label for lists.
type QueueProblem string

// The problems, in the order in which DiagnoseQueue reports them.
const (
	NoWorkers   QueueProblem = "no workers"
	Failing     QueueProblem = "failing"
	WorkersBusy QueueProblem = "workers busy"
	DeadLetters QueueProblem = "dead letters"
	QueueFull   QueueProblem = "full"
)

const (
	// betweenJobs is the time for which a receiver is assumed to exist after finishing a job. A receiver is
	// invisible while it neither waits for a job nor holds one.
	betweenJobs = 2 * time.Second

	// slowProgress is the time without a finished job after which busy workers need attention.
	slowProgress = time.Minute
)

// A QueueFinding describes one problem of a queue.
type QueueFinding struct {
	Problem  QueueProblem
	Severity Severity
	Text     string // what is wrong
	Advice   string // the next step; callers add their own commands or links
}

// DiagnoseQueue returns the problems of a queue, or nil if it has none or q is nil.
func DiagnoseQueue(q *coordv1.QueueStatus) (all []QueueFinding) {
	ready := q.GetReady() - q.GetReceivedDeadLetters()
	unserved := ready > 0 && q.GetWaitingReceivers() == 0
	if unserved && q.GetRunning() == 0 && !finishedWithin(q, betweenJobs) {
		all = append(all, QueueFinding{NoWorkers, Warning,
			fmt.Sprintf("%s ready, but no worker is running a job or waiting for one.", jobsAre(ready)),
			"Start a worker. If one is running, check its log, and that it uses this channel and cluster."})
	}
	if q.GetFailed() > 0 || q.GetBackingOff() > 0 && ready > 0 {
		all = append(all, failingFinding(q))
	}
	if unserved && q.GetRunning() > 0 {
		all = append(all, busyFinding(q, ready))
	}
	if n := q.GetDeadLetters() + q.GetReceivedDeadLetters(); n > 0 || q.GetSetAside() > 0 {
		all = append(all, deadLetterFinding(q))
	}
	if q.GetWaitingSenders() > 0 {
		all = append(all, fullFinding(q))
	}
	return all
}

func failingFinding(q *coordv1.QueueStatus) QueueFinding {
	f := QueueFinding{Failing, Warning, "Attempts are failing.", "Fix the cause of the failures, and the jobs are retried. Remove any job that can never succeed."}
	if n := q.GetFailed(); n > 0 {
		f.Text = fmt.Sprintf("Attempts are failing: %s being retried.", jobsAre(n))
	}
	if n := q.GetBackingOff(); n > 0 {
		f.Text += fmt.Sprintf(" %s backing off until a job succeeds.", countIs(n, "worker"))
	} else if last := q.GetLastFailure(); last != nil && finishedWithin(q, last.GetAgo().AsDuration()) {
		f.Severity, f.Text = Info, f.Text+" Other jobs have succeeded since the latest failure."
	}
	return f
}

func busyFinding(q *coordv1.QueueStatus, ready int64) QueueFinding {
	longest := q.GetLongestRunning().AsDuration()
	f := QueueFinding{WorkersBusy, Info,
		fmt.Sprintf("All workers are busy: %s running, the longest for %s, and %s waiting.", jobsAre(q.GetRunning()), Duration(longest), jobsAre(ready)),
		"Add workers, or raise their concurrency. If a job hangs, restart its worker, and the job is delivered again."}
	if longest > slowProgress && !finishedWithin(q, slowProgress) {
		f.Severity = Warning
	}
	return f
}

func deadLetterFinding(q *coordv1.QueueStatus) QueueFinding {
	f := QueueFinding{Problem: DeadLetters, Severity: Warning, Advice: "Read their failure reasons, fix the cause, and then redrive them."}
	if n := max(q.GetDeadLetters(), q.GetSetAside()); n == 0 {
		f.Text = fmt.Sprintf("This channel holds %s from other channels.", count(q.GetReceivedDeadLetters(), "dead letter"))
	} else {
		f.Text = fmt.Sprintf("The channel has %s, which %s no longer retried.", count(n, "dead letter"), isOrAre(n))
	}
	if n := q.GetSetAside(); n > 0 {
		f.Text += fmt.Sprintf(" %s still taking up space here, because the dead-letter channel is full, is closed or has another codec.", countIs(n, "dead letter"))
	}
	return f
}

func fullFinding(q *coordv1.QueueStatus) QueueFinding {
	blocked := countIs(q.GetWaitingSenders(), "sender") + " blocked"
	if q.GetRunning()+q.GetReady()+q.GetDelayed()+q.GetSetAside() >= q.GetCapacity() {
		return QueueFinding{QueueFull, Info, fmt.Sprintf("The channel is at its capacity of %s, and %s.", Count(q.GetCapacity()), blocked),
			"Senders continue as jobs finish. To accept more jobs now, raise the capacity."}
	}
	return QueueFinding{QueueFull, Info, fmt.Sprintf("The channel is at its size limit of %s, and %s.", Size(q.GetSizeLimit()), blocked),
		"Senders continue as jobs finish. To raise the limit, give the nodes more memory and disk space, or raise the channel_bytes quota."}
}

// QueueProblems lists the labels of a queue's problems, or returns "" if it has none.
func QueueProblems(q *coordv1.QueueStatus) string {
	var labels []string
	for _, f := range DiagnoseQueue(q) {
		labels = append(labels, string(f.Problem))
	}
	return strings.Join(labels, ", ")
}

func finishedWithin(q *coordv1.QueueStatus, d time.Duration) bool {
	return q.GetLastFinished() != nil && q.GetLastFinished().AsDuration() < d
}

// count is like Plural for a positive number that may be large.
func count(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return Count(n) + " " + noun + "s"
}

func countIs(n int64, noun string) string { return count(n, noun) + " " + isOrAre(n) }

func jobsAre(n int64) string { return countIs(n, "job") }

func isOrAre(n int64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}
