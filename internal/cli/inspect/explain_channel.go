package inspect

import (
	"cmp"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// This file explains channels. Throughout, the queue status q is nil if the channel has no buffer, or if the node is
// too old to report one.

// addChannelState describes a channel's retry policy, its jobs and its clients.
func (x *explanation) addChannelState(d *coordv1.Description, q *coordv1.QueueStatus, findings []display.Finding) {
	if p := d.GetRetryPolicy(); p != nil {
		x.addf("Its retry policy allows %s.", display.RetryPolicy(p))
	}
	x.Sentences = append(x.Sentences, display.QueueActivity(q)...)
	if d.GetDelayed() > 0 {
		x.addf("The next delayed element can be received in %s.", display.Duration(d.GetDueIn().AsDuration()))
	}
	for _, p := range longestFirst(d.GetHolders())[:min(len(d.GetHolders()), maxHoldersExplained)] {
		x.addf("%s has been running a job%s.", display.Party(p), sinceText(p))
		for _, f := range findings {
			if f.Holder == p && f.WaitsFor == nil && f.Severity > display.Detail {
				x.addf("%s", f.Text)
			}
		}
	}
	for _, side := range []coordv1.Side{coordv1.Side_SIDE_SEND, coordv1.Side_SIDE_RECEIVE} {
		waiters := slices.DeleteFunc(slices.Clone(d.GetWaiters()), func(p *coordv1.Party) bool { return p.GetSide() != side })
		if len(waiters) > 0 && (q == nil || side == coordv1.Side_SIDE_SEND) { // QueueActivity counts the receivers
			x.addFirstWaiter(max(len(waiters), int(q.GetWaitingSenders())), " to "+display.Side(side), waiters[0], "")
		}
	}
}

func longestFirst(holders []*coordv1.Party) []*coordv1.Party {
	return slices.SortedStableFunc(slices.Values(holders), func(a, b *coordv1.Party) int {
		return cmp.Compare(b.GetFor().AsDuration(), a.GetFor().AsDuration())
	})
}

// addChannelAdvice reports the problems of a channel's queue, each followed by the commands that solve it.
func (e *explainer) addChannelAdvice(x *explanation, d *coordv1.Description, q *coordv1.QueueStatus) {
	a := channelAdvisor{x, e.CommandPrefix(), d}
	problems := display.DiagnoseQueue(q)
	for _, f := range problems {
		x.addf("%s %s", f.Text, f.Advice)
		a.addCommands(f.Problem, q)
	}
	a.addDeadLetterSources()
	if holders := longestFirst(d.GetHolders()); len(holders) > 0 && holders[0].GetFor().AsDuration() > display.SlowJob {
		if x.Command = e.unlockLine(d, holders[0]); x.Command != "" {
			x.addf("If the longest-running job hangs, interrupt it, which counts as a failed attempt: %s", x.Command)
		}
	}
	switch dead := d.GetRetryPolicy().GetDeadLetter(); {
	case d.GetLimit() > 0 && q == nil:
		a.addOldNodeAdvice()
	case dead != q.GetDeadLetter():
		x.addf("Its dead letters are not counted, because you lack read permission on channel %s.", display.QuoteFull(dead))
	case problems != nil:
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED && d.GetHeld() == 0:
		a.suggest("It is closed and empty, and is kept until it is deleted. To delete it", "delete channel", d.GetName(), "")
	case q != nil:
		x.addf("The queue has no problems.")
	}
}

// A channelAdvisor adds commands for one channel to an explanation.
type channelAdvisor struct {
	x      *explanation
	prefix string // see App.CommandPrefix
	d      *coordv1.Description
}

// suggest adds a sentence that ends with a command. rest is whatever follows the name of the channel.
func (a channelAdvisor) suggest(purpose, command, channel, rest string) {
	a.x.addf("%s: %s%s %s%s", purpose, a.prefix, command, shell.Operand(channel), rest)
}

// withCodec adds the flag that a command needs to use the channel.
func (a channelAdvisor) withCodec(command string) string {
	if codec := a.d.GetCodec(); codec != "raw" {
		return command + " --codec " + shell.Quote(codec)
	}
	return command
}

func (a channelAdvisor) suggestWorker(purpose, channel string) {
	if !strings.HasPrefix(channel, "-") { // recv --ack cannot be given such a name
		a.suggest(purpose, a.withCodec("recv --ack --follow"), channel, " -- COMMAND")
	}
}

// addOldNodeAdvice takes the place of a diagnosis if the node reports no queue status.
func (a channelAdvisor) addOldNodeAdvice() {
	if len(a.d.GetDeadLetters()) > 0 {
		return
	}
	if a.d.GetHeld() > 0 && a.d.GetUnacknowledged()+a.d.GetWaiting() == 0 {
		a.x.addf("No worker is running a job or waiting for one. Either there is none, or all are backing off after failures.")
	}
	a.x.addf("The node is too old to report failures and the age of jobs. If the jobs are not getting done, check the workers' logs.")
	if dead := a.d.GetRetryPolicy().GetDeadLetter(); dead != "" {
		a.suggest("To check for dead letters", "explain channel", dead, "")
	}
}

func (a channelAdvisor) addCommands(problem display.QueueProblem, q *coordv1.QueueStatus) {
	name := a.d.GetName()
	switch problem {
	case display.NoWorkers:
		a.suggest("To list the jobs", "job ls", name, "")
		a.suggestWorker("To start a worker from a shell", name)
	case display.WorkersBusy:
		a.suggest("To list the running jobs", "job ls --state running", name, "")
		a.suggestWorker("To add a worker from a shell", name)
	case display.Failing:
		a.suggest("To list the jobs and their attempts", "job ls", name, "")
		if q.GetDelayed() > 0 {
			a.suggest("To list only the delayed ones", "job ls --state delayed", name, "")
		}
		a.suggest("To remove a job", "job rm", name, " ID")
		if a.d.GetRetryPolicy() == nil {
			a.suggest("Without a retry policy, a job is retried forever. To make it a dead letter instead", a.withCodec("retry-policy --max-attempts 5"), name, "")
		}
	case display.DeadLetters:
		a.addDeadLetterCommands(q)
	case display.QueueFull:
		if a.d.GetHeld() >= a.d.GetLimit() {
			a.suggest("To raise the capacity", "send --resize N", name, "")
		}
	}
}

func (a channelAdvisor) addDeadLetterCommands(q *coordv1.QueueStatus) {
	name := a.d.GetName()
	if q.GetReceivedDeadLetters() > 0 {
		a.suggest("To list the dead letters in this channel, with their sources and reasons", "job ls", name, "")
	}
	if q.GetDeadLetters() > q.GetSetAside() {
		a.suggest("To list the dead letters and their reasons", "job ls", q.GetDeadLetter(), "")
	}
	if q.GetSetAside() > 0 {
		a.suggest("To list the dead letters that are set aside", "job ls --state set-aside", name, "")
		a.suggest("To see why the dead-letter channel cannot accept them", "describe channel", a.d.GetRetryPolicy().GetDeadLetter(), "")
	}
	switch {
	case q.GetDeadLetters()+q.GetSetAside() == 0:
	case a.d.GetState() == coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED:
		a.suggestWorker("They cannot be redriven to a closed channel. To process them", a.d.GetRetryPolicy().GetDeadLetter())
	default:
		a.suggest("When the cause is fixed, send the dead letters back", "redrive", name, "")
	}
}

// addDeadLetterSources points from a dead-letter channel to the channels that its first dead letters came from.
func (a channelAdvisor) addDeadLetterSources() {
	seen := map[string]bool{}
	for _, l := range a.d.GetDeadLetters() {
		source := l.GetChannel()
		if seen[source] {
			continue
		}
		seen[source] = true
		a.x.addf("The first dead letter from channel %s failed after %s:", display.QuoteFull(source), display.Plural(int(l.GetAttempts()), "attempt"))
		a.x.Sentences = append(a.x.Sentences, display.Blockquote(cmp.Or(l.GetReason(), "no reason was given"))...)
		a.suggest("To see the state of that queue", "explain channel", source, "")
		a.suggest("When the cause is fixed, send the dead letters back", "redrive", source, "")
	}
}
