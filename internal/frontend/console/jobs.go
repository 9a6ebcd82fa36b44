package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/server/rights"
)

// This file implements the pages that list a channel's jobs, show one in full, and remove it. Their query parameters
// are the channel's name, the state of the listed jobs, and "from", the page token.

// searchedJobs is the number of jobs at each place where findJob looks.
const searchedJobs = 1000

// A jobCount is the number of a channel's jobs in one state.
type jobCount struct {
	state coordv1.JobState
	title string
	count int64
}

func countJobs(q *coordv1.QueueStatus) []jobCount {
	return []jobCount{
		{coordv1.JobState_JOB_STATE_RUNNING, "Running", q.GetRunning()},
		{coordv1.JobState_JOB_STATE_READY, "Ready", q.GetReady()},
		{coordv1.JobState_JOB_STATE_DELAYED, "Delayed", q.GetDelayed()},
		{coordv1.JobState_JOB_STATE_SET_ASIDE, "Set-aside", q.GetSetAside()},
	}
}

// stateName returns the name of a state in URLs and texts, or "" for JOB_STATE_UNSPECIFIED.
func stateName(state coordv1.JobState) string {
	for _, s := range countJobs(nil) {
		if s.state == state {
			return strings.ToLower(s.title)
		}
	}
	return ""
}

// jobsURL returns the URL of the list of a channel's jobs in one state, or in all states if state is 0.
func jobsURL(channel string, state coordv1.JobState) string {
	return pageURL("jobs", "name", channel, "state", stateName(state))
}

// jobsRequest returns the request for the page of jobs that the URL's query parameters identify.
func (v *view) jobsRequest() (*coordv1.ListJobsRequest, error) {
	req := &coordv1.ListJobsRequest{Name: v.input.Get("name"), PageToken: v.input.Get("from"), PageSize: pageSize, Stale: true}
	for ; stateName(req.GetState()) != v.input.Get("state"); req.State++ {
		if req.GetState() == coordv1.JobState_JOB_STATE_SET_ASIDE {
			return nil, badInput("There is no state %q. Use the links on the channel's page.", shorten(v.input.Get("state")))
		}
	}
	return req, nil
}

// A jobList is one page of a channel's jobs.
type jobList struct {
	Channel     link
	States      []menuItem
	Rows        []jobRow
	First, Next string // the URLs of other pages
	MayRemove   bool
}

type jobRow struct {
	ID, URL  string
	JobID    string
	State    string
	Removed  bool // the job is running, and will not be retried
	Attempts int64
	Priority int32
	Age      string
	DueIn    string    // for a delayed job
	Worker   *partyRow // for a running job
	Dead     bool      // the job is a dead letter, whose last attempt failed for Reason
	Reason   string
	Payload  payload
}

func (c *Console) loadJobs(ctx context.Context, v *view) error {
	req, err := v.jobsRequest()
	if err != nil {
		return err
	}
	r, err := coordv1.NewUsageServiceClient(c.cfg.Conn).ListJobs(ctx, req)
	if err != nil {
		return err
	}
	name := req.GetName()
	channel, err := c.overview.GetObject(ctx, &coordv1.GetObjectRequest{Kind: coordv1.Kind_KIND_CHAN, Name: name})
	if err != nil {
		return err
	}
	list := &jobList{Channel: v.objectLink(coordv1.Kind_KIND_CHAN, name), MayRemove: v.mayRemoveJobs()}
	all := jobCount{title: "All", count: channel.GetExplanation().GetDescription().GetHeld()}
	for _, s := range append([]jobCount{all}, countJobs(channel.GetExplanation().GetQueue())...) {
		list.States = append(list.States, menuItem{link{s.title + " (" + display.Count(s.count) + ")", jobsURL(name, s.state)}, s.state == req.GetState()})
	}
	for _, j := range r.GetJobs() {
		list.Rows = append(list.Rows, v.newJobRow(j))
	}
	if req.GetPageToken() != "" {
		list.First = jobsURL(name, req.GetState())
	}
	if next := r.GetNextPageToken(); next != "" {
		list.Next = pageURL("jobs", "name", name, "state", v.input.Get("state"), "from", next)
	}
	v.Title, v.Content = "Jobs of "+display.Sanitize(name), list
	return nil
}

func (v *view) mayRemoveJobs() bool {
	return v.may(rights.Admin, objectResource(coordv1.Kind_KIND_CHAN, v.input.Get("name")))
}

func (v *view) newJobRow(j *coordv1.Job) jobRow {
	name := v.input.Get("name")
	row := jobRow{
		ID: rowID("job", j.GetId()), URL: pageURL("job", "name", name, "id", j.GetId(), "state", v.input.Get("state"), "from", v.input.Get("from")),
		JobID: j.GetId(), State: stateName(j.GetState()), Removed: j.GetRemoved(), Attempts: j.GetAttempts(), Priority: j.GetPriority(),
		Age: optionalDuration(j.GetAge()), DueIn: optionalDuration(j.GetDueIn()),
		Dead: j.GetDeadLetter() != nil, Reason: excerpt(j.GetDeadLetter().GetReason()), Payload: newPayload(j.GetElement()),
	}
	if row.Payload.Hidden {
		row.Payload.Size = byteSize(int64(j.GetSize()))
	}
	if p := j.GetWorker(); p != nil {
		row.Worker = new(v.newHolderRow(&coordv1.Description{Kind: coordv1.Kind_KIND_CHAN, Name: name}, p))
	}
	return row
}

// A jobPage shows one job in full, and asks the user to confirm removing it.
type jobPage struct {
	jobRow
	Channel   link
	Source    link // for a dead letter, the channel in which it failed
	ListURL   string
	MayRemove bool
}

func (c *Console) loadJob(ctx context.Context, v *view) error {
	j, err := c.findJob(ctx, v)
	if err != nil {
		return err
	}
	name := v.input.Get("name")
	page := &jobPage{
		jobRow: v.newJobRow(j), Channel: v.objectLink(coordv1.Kind_KIND_CHAN, name), Source: v.objectLink(coordv1.Kind_KIND_CHAN, j.GetDeadLetter().GetChannel()),
		ListURL: pageURL("jobs", "name", name, "state", v.input.Get("state"), "from", v.input.Get("from")), MayRemove: v.mayRemoveJobs(),
	}
	page.Reason = multiline(j.GetDeadLetter().GetReason())
	if w := page.Worker; w != nil && w.ReleaseURL != "" { // see findHolder
		w.ReleaseURL += "&" + url.Values{"id": {j.GetId()}, "state": {v.input.Get("state")}, "from": {v.input.Get("from")}}.Encode()
	}
	v.Content = page
	return nil
}

// findJob returns the requested job. It looks where the user saw it, and then among the first jobs of each state,
// because a job that keeps failing keeps changing its state.
func (c *Console) findJob(ctx context.Context, v *view) (*coordv1.Job, error) {
	seen, err := v.jobsRequest()
	if err != nil {
		return nil, err
	}
	places := []*coordv1.ListJobsRequest{seen}
	for state := range coordv1.JobState_JOB_STATE_SET_ASIDE + 1 { // the first is the list of all states
		places = append(places, &coordv1.ListJobsRequest{Name: seen.GetName(), State: state, Stale: true})
	}
	for _, req := range places {
		req.PageSize = searchedJobs
		r, err := coordv1.NewUsageServiceClient(c.cfg.Conn).ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, j := range r.GetJobs() {
			if j.GetId() == v.input.Get("id") {
				return j, nil
			}
		}
	}
	return nil, &problem{http.StatusNotFound, "Job not found",
		"It has finished, become a dead letter, been removed, or moved far from its place in the list. Go back and reload the list."}
}

func (c *Console) removeJob(ctx context.Context, v *view) error {
	name, id := v.input.Get("name"), v.input.Get("id")
	r, err := coordv1.NewUsageServiceClient(c.cfg.Conn).RemoveJob(ctx, &coordv1.RemoveJobRequest{Name: name, Id: id})
	c.logChange(ctx, v, "remove job", err, "channel", shorten(name), "id", shorten(id))
	if err != nil {
		return err
	}
	done := result{"Job " + shorten(id) + " was removed from channel " + shorten(name) + ".", link{"Watch the channel", v.objectURL(coordv1.Kind_KIND_CHAN, name)}}
	v.Title = "The job was removed"
	if r.GetState() == coordv1.JobState_JOB_STATE_RUNNING {
		v.Title, done.Text = "The job will not be retried", "Job "+shorten(id)+" is still running. It leaves channel "+shorten(name)+" when this attempt ends."
	}
	v.Content = done
	return nil
}
