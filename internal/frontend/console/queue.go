package console

import (
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// This file implements the part of a channel's page that shows why its jobs are not getting done.

// A queuePage is the diagnosis of a buffered channel.
type queuePage struct {
	Findings []queueFinding
	Failure  *jobFailure // the latest one
}

// A queueFinding is a problem of a queue, with links to the next step.
type queueFinding struct {
	display.QueueFinding
	ID, Level string
	Actions   []link
}

type jobFailure struct {
	Reason, Ago string
	Worker      link
	Gone        bool // the worker's session has ended
}

// newQueuePage returns the diagnosis of an object, or nil if it is not a buffered channel.
func (v *view) newQueuePage(r *coordv1.GetObjectResponse) *queuePage {
	q := r.GetExplanation().GetQueue()
	if q == nil {
		return nil
	}
	page := new(queuePage)
	for _, f := range display.DiagnoseQueue(q) {
		actions := slices.DeleteFunc(v.actionsFor(f.Problem, r), func(l link) bool { return l.URL == "" })
		page.Findings = append(page.Findings, queueFinding{f, rowID("problem", string(f.Problem)), levelOf(f.Severity), actions})
	}
	if f := q.GetLastFailure(); f != nil {
		page.Failure = &jobFailure{multiline(f.GetReason()), optionalDuration(f.GetAgo()), v.clientLink(f.GetSessionId(), f.GetWho()), f.GetWho() == nil}
		if page.Failure.Gone {
			page.Failure.Worker = link{Text: "session " + display.SessionID(f.GetSessionId())}
		}
	}
	return page
}

// actionsFor returns the links that help with a problem. Those that the user cannot follow have no URL.
func (v *view) actionsFor(problem display.QueueProblem, r *coordv1.GetObjectResponse) (actions []link) {
	d, q := r.GetExplanation().GetDescription(), r.GetExplanation().GetQueue()
	add := func(when bool, text, url string) {
		if when {
			actions = append(actions, link{text, url})
		}
	}
	jobs := func(when bool, state coordv1.JobState) {
		add(when, "See the "+stateName(state)+" jobs", jobsURL(d.GetName(), state))
	}
	switch problem {
	case display.NoWorkers:
		jobs(true, coordv1.JobState_JOB_STATE_READY)
	case display.WorkersBusy:
		jobs(true, coordv1.JobState_JOB_STATE_RUNNING)
	case display.Failing:
		add(true, "See or remove jobs", jobsURL(d.GetName(), 0))
		jobs(q.GetDelayed() > 0, coordv1.JobState_JOB_STATE_DELAYED)
	case display.DeadLetters:
		add(q.GetDeadLetters() > 0, "Read the dead letters", "#dead")
		add(q.GetDeadLetters() > 0, "Send them back…", v.redriveURLOf(r))
		add(q.GetReceivedDeadLetters() > 0, "See or remove them", jobsURL(d.GetName(), coordv1.JobState_JOB_STATE_READY))
		jobs(q.GetSetAside() > 0, coordv1.JobState_JOB_STATE_SET_ASIDE)
	default:
		add(true, "See the jobs", jobsURL(d.GetName(), 0))
	}
	return actions
}

// factsOfQueue returns the properties of a buffered channel. Each number of jobs links to their list.
func factsOfQueue(name string, q *coordv1.QueueStatus) (facts []fact) {
	if q == nil {
		return nil
	}
	for _, s := range countJobs(q) {
		if s.count > 0 {
			facts = append(facts, fact{s.title + " jobs", link{display.Count(s.count), jobsURL(name, s.state)}})
		}
	}
	add := func(when bool, name, value string) {
		if when {
			facts = append(facts, fact{name, link{Text: value}})
		}
	}
	add(q.GetOldestAge() != nil, "Oldest job", optionalDuration(q.GetOldestAge()))
	add(q.GetLastFinished() != nil, "Last job finished", optionalDuration(q.GetLastFinished())+" ago")
	add(true, "Waiting receivers", display.Count(q.GetWaitingReceivers()))
	add(q.GetBackingOff() > 0, "Backing off", display.Count(q.GetBackingOff()))
	add(q.GetWaitingSenders() > 0, "Waiting senders", display.Count(q.GetWaitingSenders()))
	return facts
}

// optionalDuration formats a duration, or returns "" if it is unset.
func optionalDuration(d *durationpb.Duration) string {
	if d == nil {
		return ""
	}
	return display.Duration(d.AsDuration())
}
