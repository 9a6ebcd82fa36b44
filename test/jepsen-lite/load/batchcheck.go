package load

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"coordd.dev/test/jepsen-lite/history"
)

func checkBatches(ops []*history.Op) []Verdict {
	byVerb, runs, holds := map[string][]*history.Op{}, map[string][]*history.Op{}, map[string]int{}
	for _, o := range slices.SortedFunc(slices.Values(ops), func(a, b *history.Op) int { return cmp.Compare(a.Token, b.Token) }) {
		if byVerb[o.Verb] = append(byVerb[o.Verb], o); o.Verb == "run" {
			runs[o.Value] = append(runs[o.Value], o)
			holds[o.Session]++
		}
	}
	verdict := func(checker string) Verdict { return Verdict{Checker: checker, Object: batchQueue, Checked: len(runs)} }
	deliveries, attempts, lost := verdict("deliveries"), verdict("attempts"), verdict("no job lost")
	for _, job := range slices.Sorted(maps.Keys(runs)) {
		deliveries.checkJobRuns(runs[job], byVerb["send"])
	}
	for hold, n := range holds {
		if hold != "" && n > 1 {
			deliveries.count("prefetched jobs", n)
		}
	}
	attempts.checkUnusedAttempts(runs, byVerb["work"])
	verdicts := []Verdict{deliveries, attempts}
	if slices.ContainsFunc(byVerb["drained"], func(o *history.Op) bool { return o.Found }) {
		lost.checkBatchJobsFinished(runs, byVerb["send"])
		verdicts = append(verdicts, lost)
	}
	return withCoverage("batch", ops, verdicts, "prefetched jobs", "retries", "finished jobs")
}

// checkJobRuns checks that one job ran only between its send and its acknowledgement, and once at a time.
func (v *Verdict) checkJobRuns(runs, sends []*history.Op) {
	first := runs[0]
	if !slices.ContainsFunc(sends, func(o *history.Op) bool { return o.ID == senderOf(first.Value) }) {
		v.violationf("%s got the job %q, which was not sent.", first, first.Value)
	}
	for i := 1; i < len(runs); i++ {
		switch previous, run := runs[i-1], runs[i]; {
		case run.Token == previous.Token:
			v.violationf("%s and %s both have token %d.", previous, run, run.Token)
		case previous.Key == "ack" && previous.Outcome == history.OK:
			v.violationf("%s got the job %s again after %s had acknowledged it.", run, run.Value, previous)
		case run.Call < previous.LastValid:
			v.violationf("%s got the job %s before %s, which has a lower token, had ended.", run, run.Value, previous)
		case run.N < previous.N:
			v.violationf("%s is attempt %d at the job %s, but %s was attempt %d.", run, run.N, run.Value, previous, previous.N)
		case previous.Key == "done":
			v.count("finished jobs that ran again", 1)
		default:
			v.count("retries", 1)
		}
	}
}

// checkUnusedAttempts checks that jobs lose no attempt without having started. The exception is a lost session, which
// costs an attempt for each ordinary receive that it had, but none for its batches.
func (v *Verdict) checkUnusedAttempts(runs map[string][]*history.Op, workers []*history.Op) {
	var allowed, unused int64
	for _, o := range workers {
		if o.Outcome != history.OK || o.Session == "" {
			sessions := 2 + int64(o.Took()/(time.Second/2)) // each lasts for most of a TTL
			allowed += o.N * sessions
		}
	}
	example := ""
	for _, job := range slices.Sorted(maps.Keys(runs)) {
		next := int64(1)
		for _, run := range runs[job] {
			if run.N > next {
				unused, example = unused+run.N-next, job
			}
			next = run.N + 1
		}
	}
	if v.count("attempts lost with a session", int(unused)); unused > allowed {
		v.violationf("Jobs such as %s have lost %d attempts without starting, but lost sessions explain at most %d.", example, unused, allowed)
	}
}

// checkBatchJobsFinished checks that the last run of each job may have acknowledged it. The channel must be empty.
func (v *Verdict) checkBatchJobsFinished(runs map[string][]*history.Op, sends []*history.Op) {
	for _, o := range sends {
		for i := range batchSend {
			job := batchJob(o.ID, i)
			switch n := len(runs[job]); {
			case n == 0 && int64(i) >= o.N: // its send was not confirmed
			case n > 0 && (runs[job][n-1].Key == "done" || runs[job][n-1].Key == "ack"):
				v.count("finished jobs", 1)
			default:
				v.violationf("The job %s is gone after %d runs, but nobody acknowledged it.", job, n)
			}
		}
	}
}
