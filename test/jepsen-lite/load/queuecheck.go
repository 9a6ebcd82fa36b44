package load

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"coordd.dev/test/jepsen-lite/history"
)

// ReasonsChecker names the checker that requires every dead letter to have a reason. Only a cluster that has never
// been short of space promises that.
const ReasonsChecker = "kept reasons"

// A job is what the history shows of one element of a queue. Attempts may be missing: a receiver can die or
// lose its session before it learns of a delivery.
type job struct {
	id       string
	sent     *history.Op  // nil if nobody sent it
	attempts []jobAttempt // in the queue and in its dead-letter channel, ordered by token
}

// A jobAttempt is a delivery of a job.
type jobAttempt struct {
	*history.Op             // the recvack
	end         *history.Op // empty if the receiver died
}

func (a jobAttempt) isDeadLetter() bool { return len(a.Entries) > 0 }

// ended reports whether the delivery certainly ended with this verb.
func (a jobAttempt) ended(verb string) bool { return a.end.Verb == verb && a.end.Outcome == history.OK }

func (a jobAttempt) mayHaveEnded(verb string) bool {
	return a.end.Verb == verb && a.end.Outcome != history.Failed
}

// killed reports whether the cluster answered that the job is dead after this attempt.
func (a jobAttempt) killed() bool { return a.ended("reject") || a.ended("fail") && a.end.Found }

// jobsOf collects the jobs of one queue.
func jobsOf(ops []*history.Op) []job {
	jobs, children := map[string]job{}, byParent(ops)
	for _, o := range ops {
		if o.Verb == "send" {
			jobs[string(o.ID)] = job{id: string(o.ID), sent: o}
		}
	}
	for _, o := range slices.SortedFunc(slices.Values(ops), func(a, b *history.Op) int { return cmp.Compare(a.Token, b.Token) }) {
		if o.Verb != "recvack" || o.Outcome != history.OK {
			continue
		}
		a, j := jobAttempt{o, &history.Op{}}, jobs[o.Value]
		if ends := children[o.ID]; len(ends) > 0 {
			a.end = ends[0]
		}
		j.id, j.attempts = o.Value, append(j.attempts, a)
		jobs[j.id] = j
	}
	return slices.SortedFunc(maps.Values(jobs), func(a, b job) int { return cmp.Compare(a.id, b.id) })
}

func checkQueues(ops []*history.Op) []Verdict {
	objects := byObject(ops)
	var verdicts []Verdict
	for _, queue := range slices.Sorted(maps.Keys(objects)) {
		jobs := jobsOf(objects[queue])
		check := func(checker string, rule func(*Verdict, job)) {
			v := Verdict{Checker: checker, Object: queue, Checked: len(jobs)}
			for _, j := range jobs {
				rule(&v, j)
			}
			verdicts = append(verdicts, v)
		}
		check("deliveries", (*Verdict).checkJobDeliveries)
		check("attempts", (*Verdict).checkJobAttempts)
		if queue != redrivenQueue {
			check("retries", (*Verdict).checkRetries)
			check("dead letters", (*Verdict).checkDeadLetters)
			check(ReasonsChecker, (*Verdict).checkReasonsKept)
		}
		if slices.ContainsFunc(objects[queue], func(o *history.Op) bool { return o.Verb == "drained" && o.Found }) {
			check("no job lost", (*Verdict).checkJobFinished)
		}
	}
	return withCoverage("queue", ops, verdicts, "delayed jobs", "retries", "dead letters", "finished jobs")
}

// checkJobDeliveries checks that a job was delivered only between the end of its delay and its
// acknowledgement, and to one receiver at a time.
func (v *Verdict) checkJobDeliveries(j job) {
	for i, a := range j.attempts {
		switch previous := j.attempts[max(0, i-1)]; {
		case j.sent == nil || j.sent.Outcome == history.Failed:
			v.violationf("%s got the job %q, which was not sent.", a, j.id)
		case a.Return < earliestEnd(j.sent.Call, time.Duration(j.sent.N)):
			v.violationf("%s got its job %v after %s, whose delay is %v.", a, time.Duration(a.Return-j.sent.Call), j.sent, time.Duration(j.sent.N))
		case i == 0:
			v.count("delayed jobs", int(min(j.sent.N, 1)))
		case a.Token == previous.Token:
			v.violationf("%s and %s both have token %d.", previous, a, a.Token)
		case previous.ended("ack"):
			v.violationf("%s got the job %s again after %s.", a, j.id, previous.end)
		case a.Return < max(previous.Call, previous.end.LastValid):
			v.violationf("%s got the job %s before the delivery of %s, which has a lower token, had ended.", a, j.id, previous)
		}
	}
}

// checkJobAttempts checks that the queue gives up a job at the last attempt that its policy allows.
func (v *Verdict) checkJobAttempts(j job) {
	for _, a := range j.attempts {
		switch {
		case a.isDeadLetter():
		case a.N < 1 || a.N > queueAttempts:
			v.violationf("%s is attempt %d at the job %s, but the policy allows %d.", a, a.N, j.id, queueAttempts)
		case a.ended("fail") && a.killed() != (a.N == queueAttempts):
			v.violationf("%s ended attempt %d of %d, and its result dead is %v.", a.end, a.N, queueAttempts, a.killed())
		}
	}
}

// checkRetries checks that each delivery to a responsive receiver counts as an attempt, however it ends, that the
// backoff follows it, and that a dead job stays dead.
func (v *Verdict) checkRetries(j job) {
	for i := 1; i < len(j.attempts); i++ {
		previous, a := j.attempts[i-1], j.attempts[i]
		backoff := queueBackoff << max(0, previous.N-1)
		switch {
		case a.isDeadLetter():
		case previous.isDeadLetter() || previous.killed():
			v.violationf("%s got the job %s from the queue, although it was dead since %s.", a, j.id, previous)
		case a.N == previous.N && mayNotCount(previous.Op, previous.end):
		case a.N <= previous.N:
			v.violationf("%s is attempt %d at the job %s, but %s was attempt %d.", a, a.N, j.id, previous, previous.N)
		case a.Return < earliestEnd(max(previous.Call, previous.end.LastValid), backoff):
			v.violationf("%s got the job %s before the backoff of %v after %s was over.", a, j.id, backoff, previous)
		default:
			v.count("retries", 1)
		}
	}
}

// checkDeadLetters checks that a dead letter was rejected or has used up its attempts, and that it names its
// queue, its attempts and, if it has a reason, that of the last one.
func (v *Verdict) checkDeadLetters(j job) {
	last := jobAttempt{&history.Op{}, &history.Op{}} // in the queue
	for _, a := range j.attempts {
		if !a.isDeadLetter() {
			last = a
			continue
		}
		v.count("dead letters", 1)
		switch letter := a.Entries[0]; {
		case letter.Key != v.Object:
			v.violationf("%s got a dead letter of %s that names the channel %q.", a, v.Object, letter.Key)
		case last.killed() && (letter.N != last.N || hasReason(letter) && letter.Value != string(last.end.ID)):
			v.violationf("%s got a dead letter with %d attempts and the reason %q, but %s gave it up at attempt %d.", a, letter.N, letter.Value, last.end, last.N)
		case letter.N != queueAttempts && (letter.N != last.N || !last.mayHaveEnded("reject")):
			v.violationf("%s got the job %s as a dead letter after %d of %d attempts, although nobody rejected it then.", a, j.id, letter.N, queueAttempts)
		}
	}
}

// hasReason reports whether the reason of a dead letter was stored. If it was not, nodes report a placeholder, whose
// text depends on the state machine version.
func hasReason(letter history.Pair) bool {
	return !slices.Contains([]string{"", "the reason was not stored, because the cluster was full", "(omitted)"}, letter.Value)
}

func (v *Verdict) checkReasonsKept(j job) {
	for _, a := range j.attempts {
		if a.isDeadLetter() && !hasReason(a.Entries[0]) {
			v.violationf("%s got the job %s as a dead letter without a reason.", a, j.id)
		}
	}
}

// checkJobFinished checks that a job which is in neither channel after the run may have been acknowledged.
func (v *Verdict) checkJobFinished(j job) {
	switch n := len(j.attempts); {
	case n > 0 && j.attempts[n-1].mayHaveEnded("ack"):
		v.count("finished jobs", 1)
	case n > 0 || j.sent.Outcome == history.OK:
		v.violationf("The job %s is gone after %d deliveries, but nobody acknowledged it.", j.id, n)
	}
}
