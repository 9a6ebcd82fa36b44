package display

import (
	"fmt"
	"math"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/retry"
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

	// SlowJob is the time after which a running job might be hung.
	SlowJob = time.Minute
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
	justFailed := workerJustFailed(q)
	unserved := ready > 0 && q.GetWaitingReceivers() == 0 && !justFailed
	if unserved && q.GetRunning() == 0 && !finishedWithin(q, betweenJobs) {
		all = append(all, QueueFinding{
			NoWorkers, Warning,
			fmt.Sprintf("%s ready, but no worker is running a job or waiting for one.", jobsAre(ready)),
			"Start a worker. If one is running, check its log, and that it uses this channel and cluster.",
		})
	}
	if q.GetFailed() > 0 || ready > 0 && (q.GetBackingOff() > 0 || justFailed) {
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

// workerJustFailed reports whether a live worker failed a job within one backoff interval, and no job has succeeded
// since. The queue is then neither short of workers nor without any, even if none is waiting: a worker that cannot
// receive with fresh_only sleeps between its attempts.
func workerJustFailed(q *coordv1.QueueStatus) bool {
	ago := q.GetLastFailure().GetAgo().AsDuration()
	return q.GetLastFailure().GetWho() != nil && ago < retry.MaxFailurePause+betweenJobs && !finishedWithin(q, ago)
}

func failingFinding(q *coordv1.QueueStatus) QueueFinding {
	f := QueueFinding{
		Failing, Warning, "Attempts are failing.",
		"Fix the cause of the failures, and the workers retry the jobs. Remove a job only if it can never succeed.",
	}
	if n := q.GetFailed(); n > 0 {
		f.Text = fmt.Sprintf("Attempts are failing: %s being retried.", jobsAre(n))
	}
	if n := q.GetBackingOff(); n > 0 {
		f.Text += fmt.Sprintf(" %s backing off until a job succeeds.", countIs(n, "worker"))
	} else if last := q.GetLastFailure(); last != nil && finishedWithin(q, last.GetAgo().AsDuration()) {
		f.Severity, f.Text = Info, f.Text+" Other jobs have succeeded since the latest failure."
	}
	if q.GetReady()+q.GetRunning()+q.GetWaitingReceivers() == 0 && !workerJustFailed(q) && !finishedWithin(q, betweenJobs) {
		f.Text += " No worker is waiting for the next attempt."
	}
	return f
}

func busyFinding(q *coordv1.QueueStatus, ready int64) QueueFinding {
	longest := q.GetLongestRunning().AsDuration()
	f := QueueFinding{
		WorkersBusy, Info,
		fmt.Sprintf("All workers are busy: %s running, the longest for %s, and %s waiting.", jobsAre(q.GetRunning()), Duration(longest), jobsAre(ready)),
		"Add workers, or raise their concurrency. If a job hangs, interrupt it so that the attempt fails, or remove it and restart its worker.",
	}
	if longest > SlowJob && !finishedWithin(q, SlowJob) {
		f.Severity = Warning
	}
	return f
}

func deadLetterFinding(q *coordv1.QueueStatus) QueueFinding {
	f := QueueFinding{Problem: DeadLetters, Severity: Warning, Advice: "Read the failure reasons, fix the cause, and then redrive the dead letters."}
	if n := max(q.GetDeadLetters(), q.GetSetAside()); n == 0 {
		f.Text = fmt.Sprintf("This channel holds %s from other channels.", Counted(q.GetReceivedDeadLetters(), "dead letter"))
	} else {
		f.Text = fmt.Sprintf("The channel has %s, which %s no longer retried.", Counted(n, "dead letter"), IsAre(n))
	}
	if n := q.GetSetAside(); n > 0 {
		f.Text += fmt.Sprintf(" %s still taking up space here, because the dead-letter channel is full, is closed or has another codec.", countIs(n, "dead letter"))
	}
	return f
}

func fullFinding(q *coordv1.QueueStatus) QueueFinding {
	blocked := countIs(q.GetWaitingSenders(), "sender") + " blocked"
	if q.GetRunning()+q.GetReady()+q.GetDelayed()+q.GetSetAside() >= q.GetCapacity() {
		return QueueFinding{
			QueueFull, Info, fmt.Sprintf("The channel is at its capacity of %s, and %s.", Count(q.GetCapacity()), blocked),
			"Senders continue as jobs finish. To accept more jobs now, raise the capacity.",
		}
	}
	return QueueFinding{
		QueueFull, Info, fmt.Sprintf("The channel is at its size limit of %s, and %s.", Size(q.GetSizeLimit()), blocked),
		"Senders continue as jobs finish. To raise the limit, give the nodes more memory and disk space, or raise the channel_bytes quota.",
	}
}

// QueueProblems lists the labels of a queue's problems, or returns "" if it has none.
func QueueProblems(q *coordv1.QueueStatus) string {
	var labels []string
	for _, f := range DiagnoseQueue(q) {
		labels = append(labels, string(f.Problem))
	}
	return strings.Join(labels, ", ")
}

// QueueActivity describes a queue's jobs, its idle workers and its latest failure, as lines of text. It returns nil if q
// is nil.
func QueueActivity(q *coordv1.QueueStatus) (lines []string) {
	if q.GetRunning()+q.GetReady()+q.GetDelayed()+q.GetSetAside() > 0 {
		line := fmt.Sprintf("Jobs: %s running, %s ready%s.", Count(q.GetRunning()), Count(q.GetReady()), Unready(q.GetDelayed(), q.GetSetAside()))
		if age := q.GetOldestAge(); age != nil {
			line += " The oldest job is " + Duration(age.AsDuration()) + " old."
		}
		lines = append(lines, line)
	}
	if n := q.GetWaitingReceivers() - q.GetBackingOff(); n > 0 {
		lines = append(lines, countIs(n, "worker")+" waiting for a job.")
	}
	if n := q.GetBackingOff(); n > 0 && q.GetFailed() == 0 && q.GetReady() == 0 { // otherwise DiagnoseQueue reports them
		lines = append(lines, countIs(n, "worker")+" waiting for a job after a failure.")
	}
	if ago := q.GetLastFinished(); ago != nil {
		lines = append(lines, "A job last finished "+Duration(ago.AsDuration())+" ago.")
	}
	if f := q.GetLastFailure(); f != nil {
		worker := Client(f.GetSessionId(), f.GetWho(), "")
		if f.GetWho() == nil {
			worker += ", which has ended"
		}
		lines = append(lines, fmt.Sprintf("The latest failure was %s ago, in %s:", Duration(f.GetAgo().AsDuration()), worker))
		lines = append(lines, Blockquote(f.GetReason())...)
	}
	return lines
}

// IsBackingOff reports whether a waiter is a receiver that lets all others go first, as a worker does after a failure.
func IsBackingOff(p *coordv1.Party) bool {
	return p.GetSide() == coordv1.Side_SIDE_RECEIVE && p.GetPriority() == math.MinInt32
}

func finishedWithin(q *coordv1.QueueStatus, d time.Duration) bool {
	return q.GetLastFinished() != nil && q.GetLastFinished().AsDuration() < d
}

func countIs(n int64, noun string) string { return Counted(n, noun) + " " + IsAre(n) }

func jobsAre(n int64) string { return countIs(n, "job") }
