package inspect

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

const (
	defaultJobLimit = 50
	maxJobPage      = 1_000 // the most that ListJobs allows
)

const jobListHelp = `List a channel's jobs without receiving them, in this order:

  running    received, but not acknowledged yet; shown with the worker and the duration
  ready      waiting for a worker, in delivery order
  delayed    sent with a delay, or waiting for the next attempt
  set-aside  dead letters that the dead-letter channel cannot accept yet

ATTEMPTS includes a running attempt. AGE is the time since the job first became ready, or
since it became a dead letter. To see dead letters and their failure reasons, list the
dead-letter channel. Long payloads and reasons are truncated, except with -o wide or json.

Listing requires read permission on the channel, and payloads are hidden unless you also
have acquire permission. A long list is read in pages, so a job that changes its state in
the meantime can be missed or listed twice.

Exit codes: 0 success, even if the channel is empty or does not exist; 5 rejected by the
cluster.`

func jobListCommand(a *app.App) *cobra.Command {
	l := &jobLister{App: a}
	var state string
	var all bool
	cmd := &cobra.Command{
		Use:   "ls [--state STATE] [--limit N | --all] [--stale] [-o table|wide|json] CHANNEL",
		Short: "List the jobs in a channel",
		Long:  jobListHelp,
		Example: `  coordctl job ls jobs
  coordctl job ls --state running jobs
  coordctl job ls --all -o json jobs
  coordctl job ls -o wide jobs.dead`,
		Annotations:           map[string]string{app.SupportsWide: ""},
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
	}
	states := []string{"running", "ready", "delayed", "set-aside"} // in the order of coordv1.JobState
	flags := cmd.Flags()
	flags.StringVar(&state, "state", "", "list only the jobs in `STATE`: "+strings.Join(states, ", "))
	flags.IntVar(&l.limit, "limit", defaultJobLimit, "list at most `N` jobs")
	flags.BoolVar(&all, "all", false, "list all jobs")
	flags.BoolVar(&l.stale, "stale", false, "show one node's local state, which may be out of date")
	_ = cmd.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(states, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		l.name, l.state = args[0], coordv1.JobState(1+slices.Index(states, strings.ReplaceAll(state, "_", "-")))
		switch {
		case l.name == "":
			return app.UsageError(cmd, "CHANNEL is empty")
		case flags.Changed("state") && l.state == coordv1.JobState_JOB_STATE_UNSPECIFIED:
			return app.UsageError(cmd, "--state "+display.Quote(state)+" is not one of "+strings.Join(states, ", "))
		case l.limit < 1:
			return app.UsageError(cmd, "--limit must be at least 1")
		case all && flags.Changed("limit"):
			return app.UsageError(cmd, "--all and --limit cannot be combined")
		case all:
			l.limit = math.MaxInt
		}
		return a.WithNodes(func(n *app.Nodes) error { return l.run(cmd.Context(), n) })
	}
	return cmd
}

// A jobLister implements job ls. It prints each page before it reads the next one.
type jobLister struct {
	*app.App
	name  string
	state coordv1.JobState
	limit int
	stale bool

	listed int  // the number of jobs printed so far
	hidden bool // a payload was withheld
}

func (l *jobLister) run(ctx context.Context, n *app.Nodes) error {
	table := newPagedTable(l.Stdout)
	for token := ""; ; {
		page, err := l.fetch(ctx, n, token)
		if err != nil {
			return err
		}
		jobs := page.GetJobs()
		token = page.GetNextPageToken()
		last := token == "" || l.listed+len(jobs) >= l.limit
		if l.Output == app.FormatJSON {
			err = l.printJSON(jobs)
		} else {
			err = l.printRows(table, jobs, last)
		}
		l.listed += len(jobs)
		l.hidden = l.hidden || slices.ContainsFunc(jobs, func(j *coordv1.Job) bool { return j.Element == nil })
		switch {
		case err != nil:
			return err
		case last:
			return l.finish(page)
		}
	}
}

// fetch reads one page. Once the listing has begun, it waits out a leader change.
func (l *jobLister) fetch(ctx context.Context, n *app.Nodes, token string) (page *coordv1.ListJobsResponse, err error) {
	action := "job ls " + display.Quote(l.name)
	req := &coordv1.ListJobsRequest{Name: l.name, State: l.state, PageSize: int32(min(l.limit-l.listed, maxJobPage)), PageToken: token, Stale: l.stale}
	err = n.Retry(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		page, err = coordv1.NewUsageServiceClient(conn).ListJobs(ctx, req)
		return app.WithUpgradeHint(action, err)
	}, func(f *app.Failure) bool { return token != "" && f.IsOutage() })
	return page, err
}

// finish says what the output lacks, given its last page.
func (l *jobLister) finish(page *coordv1.ListJobsResponse) error {
	more := page.GetNextPageToken() != ""
	if l.Output == app.FormatJSON {
		end := "\n  ]"
		if l.listed == 0 {
			end = "{\n  \"jobs\": []"
		}
		return l.PrintText(fmt.Sprintf("%s,\n  \"more\": %t,\n  \"payloads_hidden\": %t\n}\n", end, more, l.hidden))
	}
	if l.hidden {
		fmt.Fprintf(l.Stderr, "coordctl: the payloads are hidden, because reading them requires acquire permission on channel %s\n", display.QuoteFull(l.name))
	}
	switch name := display.QuoteFull(l.name); {
	case more:
		fmt.Fprintf(l.Stderr, "coordctl: showing only the first %s; to see more, pass --all, --limit N or --state STATE\n", display.Plural(l.listed, "job"))
	case l.listed > 0:
	case page.GetCodec() == "":
		fmt.Fprintf(l.Stderr, "coordctl: no jobs found; to check that channel %s exists, run: %sget channels\n", name, l.CommandPrefix())
	case l.state != coordv1.JobState_JOB_STATE_UNSPECIFIED:
		fmt.Fprintf(l.Stderr, "coordctl: channel %s has no %s jobs\n", name, jobStateText(l.state))
	default:
		fmt.Fprintf(l.Stderr, "coordctl: channel %s has no jobs\n", name)
	}
	return nil
}

// printRows prints one page of the table. If it is the only page, empty columns are omitted.
func (l *jobLister) printRows(t *pagedTable, jobs []*coordv1.Job, last bool) error {
	if l.listed == 0 && len(jobs) > 0 {
		t.row("ID", "STATE", "ATTEMPTS", "AGE", "PRIORITY", "DUE IN", "RUNNING FOR", "WORKER", "PAYLOAD", "DEAD LETTER")
	}
	for _, j := range jobs {
		state, worker, dead := jobStateText(j.GetState()), "-", "-"
		if j.GetRemoved() {
			state += ", removed"
		}
		if w := j.GetWorker(); w != nil {
			worker = partyCell(l.App, w)
		}
		if d := j.GetDeadLetter(); d != nil {
			dead = fmt.Sprintf("from %s after %s: %s", l.ShortenName(d.GetChannel()), display.Plural(int(d.GetAttempts()), "attempt"), l.ShortenText(app.ReasonText(d.GetReason())))
		}
		t.row(j.GetId(), state, strconv.FormatInt(j.GetAttempts(), 10), durationCell(j.GetAge()), countCell(int64(j.GetPriority()), j.GetPriority() != 0),
			durationCell(j.GetDueIn()), durationCell(j.GetWorker().GetFor()), worker, l.payloadCell(j), dead)
	}
	if l.listed == 0 && last {
		t.dropEmpty()
	}
	return t.flush()
}

// payloadCell shows a payload as it is if possible, and otherwise quoted or in base64.
func (l *jobLister) payloadCell(j *coordv1.Job) string {
	if j.Element == nil {
		return "(hidden, " + display.Size(int64(j.GetSize())) + ")"
	}
	s := app.NewBytesJSON(j.GetElement()).String()
	if s == "" || s == "-" || s != strings.TrimSpace(display.Sanitize(s)) {
		s = strconv.Quote(s)
	}
	return l.ShortenText(s)
}

func durationCell(d *durationpb.Duration) string {
	if d == nil {
		return "-"
	}
	return display.Duration(d.AsDuration())
}

// printJSON prints one page of the JSON document. If a later page fails, the document is left incomplete, and the exit
// code reports the failure.
func (l *jobLister) printJSON(jobs []*coordv1.Job) error {
	var b bytes.Buffer
	for i, j := range jobs {
		b.WriteString([]string{"{\n  \"jobs\": [\n    ", ",\n    "}[min(l.listed+i, 1)])
		data, err := json.MarshalIndent(newJobJSON(j), "    ", "  ")
		if err != nil {
			return app.WriteError(err)
		}
		b.Write(data)
	}
	return l.PrintText(b.String())
}

type jobJSON struct {
	ID            string              `json:"id"`
	State         string              `json:"state"`
	Attempts      int64               `json:"attempts"`
	Age           string              `json:"age,omitempty"`
	Priority      int32               `json:"priority,omitempty"`
	DueIn         string              `json:"due_in,omitempty"`
	Worker        *partyJSON          `json:"worker,omitempty"`
	Removed       bool                `json:"removed,omitempty"` // a running job that will not be retried
	Size          int32               `json:"size"`
	app.BytesJSON                     // omitted if the payload is hidden
	DeadLetter    *app.DeadLetterJSON `json:"dead_letter,omitempty"`
}

func newJobJSON(j *coordv1.Job) jobJSON {
	v := jobJSON{
		ID: j.GetId(), State: jobStateName(j.GetState()), Attempts: j.GetAttempts(), Age: formatOptional(j.GetAge()), Priority: j.GetPriority(),
		DueIn: formatOptional(j.GetDueIn()), Worker: newPartyJSON(j.GetWorker()), Removed: j.GetRemoved(), Size: j.GetSize(),
	}
	if j.Element != nil {
		v.BytesJSON = app.NewBytesJSON(j.GetElement())
	}
	if d := j.GetDeadLetter(); d != nil {
		v.DeadLetter = &app.DeadLetterJSON{Channel: d.GetChannel(), Attempts: d.GetAttempts(), Reason: d.GetReason()}
	}
	return v
}

// jobStateName returns a state for JSON.
func jobStateName(s coordv1.JobState) string { return enumName(s.String(), "JOB_STATE_") }

// jobStateText returns a state as --state spells it.
func jobStateText(s coordv1.JobState) string { return strings.ReplaceAll(jobStateName(s), "_", "-") }
