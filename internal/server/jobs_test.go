package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func listJobs(t *testing.T, conn grpc.ClientConnInterface, request string) (*coordv1.ListJobsResponse, error) {
	t.Helper()
	return coordv1.NewUsageServiceClient(conn).ListJobs(t.Context(), parseText(t, new(coordv1.ListJobsRequest), request))
}

func removeJob(t *testing.T, conn grpc.ClientConnInterface, id string) (coordv1.JobState, error) {
	r, err := coordv1.NewUsageServiceClient(conn).RemoveJob(t.Context(), &coordv1.RemoveJobRequest{Name: "c", Id: id})
	return r.GetState(), err
}

// jobPages follows the page tokens, and returns the first two bytes of each job on each page.
func jobPages(t *testing.T, conn grpc.ClientConnInterface, request string) string {
	t.Helper()
	var pages []string
	for token := ""; len(pages) == 0 || token != ""; {
		r, err := listJobs(t, conn, fmt.Sprintf(`name:"c" page_token:%q %s`, token, request))
		testenv.Must(t, err)
		var page []string
		for _, job := range r.GetJobs() {
			page = append(page, fmt.Sprintf("%.2s", job.GetElement()))
		}
		pages, token = append(pages, strings.Join(page, " ")), r.GetNextPageToken()
	}
	return strings.Join(pages, " | ")
}

// fillEachState gives channel c two running, three ready and two delayed jobs, and two that are set aside. It has one
// more dead letter in its dead-letter channel.
func (n *node) fillEachState(s *script) {
	_, _, err := n.log.Propose(n.t.Context(), machine.AppendCommand(nil, &machine.WallTime{Now: time.Now().UnixMilli()}))
	testenv.Must(n.t, err)
	s.do(`SetRetryPolicy name:"c" capacity:9 codec:"json" policy{dead_letter:"dead"}`)
	s.do(`ResizeChannel name:"dead" capacity:1`)
	s.do(`SendAll name:"c" elements:["ok", "x1", "a1", "a2", "w1", "w2", "r2", "r3"]`)
	for i := range 7 {
		s.do(fmt.Sprintf(`Receive request_id:"%d" name:"c" acknowledge:true note:"working"`, i))
	}
	s.do(`Acknowledge delivery:"0"`)
	for i := range 3 {
		s.do(fmt.Sprintf(`Nack delivery:"%d" permanent:true reason:"bad"`, i+1))
	}
	s.do(`Nack delivery:"6" reason:"no disk"`)
	s.do(`Send name:"c" element:"d2" delay{seconds:20}`)
	s.do(`Send name:"c" element:"d1" delay{seconds:10}`)
	s.do(`Send name:"c" element:"r1" priority:3`)
}

func TestListJobsInPages(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		n.fillEachState(s)
		entries := n.engine.numEntries()
		for request, want := range map[string]string{
			``:                                      "w1 w2 r1 r2 r3 d1 d2 a1 a2",
			`stale:true`:                            "w1 w2 r1 r2 r3 d1 d2 a1 a2",
			`page_size:1`:                           "w1 | w2 | r1 | r2 | r3 | d1 | d2 | a1 | a2",
			`page_size:3`:                           "w1 w2 r1 | r2 r3 d1 | d2 a1 a2",
			`page_size:2 state:JOB_STATE_RUNNING`:   "w1 w2",
			`page_size:2 state:JOB_STATE_READY`:     "r1 r2 | r3",
			`page_size:1 state:JOB_STATE_DELAYED`:   "d1 | d2",
			`page_size:1 state:JOB_STATE_SET_ASIDE`: "a1 | a2",
		} {
			if got := jobPages(s.t, n.conn, request); got != want {
				s.t.Errorf("%s: the pages are %q, want %q", request, got, want)
			}
		}
		r, err := listJobs(s.t, n.conn, `name:"missing"`)
		testenv.Must(s.t, err)
		wantText(s.t, r, ``)
		if got := n.engine.numEntries(); got != entries {
			s.t.Errorf("listing has added %d log entries", got-entries)
		}
	})
}

func TestFieldsOfJobs(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		n.fillEachState(s)
		time.Sleep(2 * time.Second)
		r, err := listJobs(s.t, n.conn, `name:"c"`)
		testenv.Must(s.t, err)
		jobs := r.GetJobs()
		if w := jobs[0].GetWorker(); r.GetCodec() != "json" || w.GetSessionId() != s.lease.GetSessionId() || w.GetNote() != "working" ||
			w.GetToken() == 0 || w.GetFor().AsDuration() != 2*time.Second {
			s.t.Errorf("the codec is %q, and the worker is %v", r.GetCodec(), w)
		}
		jobs[0].Worker = nil
		wantText(s.t, jobs[0], `id:"1-5" state:JOB_STATE_RUNNING element:"w1" size:2 attempts:1 age{seconds:2}`)
		wantText(s.t, jobs[2], `id:"1-14" state:JOB_STATE_READY element:"r1" size:2 priority:3 age{seconds:2}`)
		wantText(s.t, jobs[3], `id:"1-7" state:JOB_STATE_READY element:"r2" size:2 attempts:1 age{seconds:2}`)
		wantText(s.t, jobs[5], `id:"1-13" state:JOB_STATE_DELAYED element:"d1" size:2 due_in{seconds:8}`)
		wantText(s.t, jobs[7], `id:"1-10" state:JOB_STATE_SET_ASIDE element:"a1" size:2 age{seconds:2} dead_letter{channel:"c" attempts:1 reason:"bad"}`)
	})
}

func TestPagesOfLargeJobsAreShort(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		for range 10 {
			s.do(fmt.Sprintf(`Send name:"c" capacity:10 element:%q`, strings.Repeat("v", core.MaxElement)))
		}
		if got, want := jobPages(s.t, n.conn, `page_size:1000`), strings.Repeat("vv ", 8)+"| vv vv"; got != want {
			s.t.Errorf("the pages are %q, want %q", got, want)
		}
	})
}

func TestInvalidJobRequests(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		for _, request := range []string{
			``, `name:"c" page_size:-1`, `name:"c" page_size:1001`, `name:"c" state:5`, `name:"c" state:-1`,
			`name:"c" page_token:"?"`, `name:"c" page_token:"2.0"`, `name:"c" page_token:"2.0.1x"`, `name:"c" page_token:"2.0.-1"`,
			`name:"c" page_token:"0.0.1"`, `name:"c" page_token:"5.0.1"`, `name:"c" page_token:"258.0.1"`,
			`name:"c" page_token:"2.0.1" state:JOB_STATE_DELAYED`,
		} {
			if _, err := listJobs(s.t, n.conn, request); err == nil {
				s.t.Errorf("%s was accepted", request)
			} else {
				wantReason(s.t, err, coordv1.Reason_REASON_INVALID)
			}
		}
		for _, id := range []string{"", "1", "1-", "1-1x", "1-1 1", "-1-1"} {
			_, err := removeJob(s.t, n.conn, id)
			wantMessage(s.t, err, coordv1.Reason_REASON_INVALID, "remove a job from c: id is invalid; use an id from the list of jobs")
		}
	})
}

func TestFreshOnlySkipsFailedJobs(t *testing.T) {
	const arm = `arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_RECEIVE acknowledge:true fresh_only:true}`
	runScript(t, func(n *node, s *script) {
		s.do(`SendAll name:"c" capacity:9 elements:["bad", "1", "2", "3"]`)
		s.do(`Receive request_id:"1" name:"c" acknowledge:true`)
		s.do(`Nack delivery:"1"`)
		s.want(`Receive name:"c" acknowledge:true fresh_only:true`, `element:"1" attempt:1 backlog:3`)
		s.want(`Select `+arm, `data:"2" attempt:1`)
		if o := n.newStreamClient(1).wantOp(`wait{`+arm+`}`, coordv1.Code_CODE_GRANTED); string(o.GetData()) != "3" {
			s.t.Errorf("the stream has received %v", o)
		}
		s.refused(`Receive name:"c" fresh_only:true`, "INVALID", "fresh_only is set without acknowledge")
		s.refused(`Select `+arm+` arms{kind:KIND_LOCK name:"x"}`, "INVALID", "arm 0 sets fresh_only, but is not the only arm")
		s.refused(`Select arms{kind:KIND_LOCK name:"x" fresh_only:true}`, "INVALID", "does not apply to a lock")
	})
}

func TestRemoveJob(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		n.fillEachState(s)
		r, err := listJobs(s.t, n.conn, `name:"c"`)
		testenv.Must(s.t, err)
		for _, i := range []int{0, 3, 5, 7} {
			job := r.GetJobs()[i]
			if state, err := removeJob(s.t, n.conn, job.GetId()); state != job.GetState() {
				s.t.Errorf("removing %v returned %v, %v", job, state, err)
			}
		}
		_, err = removeJob(s.t, n.conn, r.GetJobs()[3].GetId())
		wantReason(s.t, err, coordv1.Reason_REASON_NOT_FOUND)
		if r, err := listJobs(s.t, n.conn, `name:"c"`); !r.GetJobs()[0].GetRemoved() || r.GetJobs()[1].GetRemoved() {
			s.t.Errorf("want only the first job marked as removed: %v, %v", r, err)
		}
		s.do(`Nack delivery:"4"`)
		if got, want := jobPages(s.t, n.conn, ``), "w2 r1 r3 d2 a2"; got != want {
			s.t.Errorf("the jobs are %q, want %q", got, want)
		}
	})
}

// startWithQueue starts a leader whose channel c is filled by fillEachState. The principals are named after their rights.
func startWithQueue(t *testing.T) *securedNode {
	read := ruleJSON("channel", "*", "read", "")
	n := startSecured(t, principalJSON("admin", allRights()), principalJSON("read", read),
		principalJSON("read-c", ruleJSON("channel", "c*", "read", "")),
		principalJSON("acquire-c", read+","+ruleJSON("channel", "c", "read acquire", "")),
		principalJSON("acquire-dead", read+","+ruleJSON("channel", "dead", "read acquire", "")))
	n.fillEachState(newScript(t, n.as("admin")))
	return n
}

func TestPayloadsNeedThePermissionToReceive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithQueue(t)
		for principal, want := range map[string]struct{ jobs, letters bool }{
			"read": {}, "acquire-c": {jobs: true}, "acquire-dead": {letters: true}, "admin": {true, true},
		} {
			jobs, err := listJobs(t, n.as(principal), `name:"c" stale:true`)
			if len(jobs.GetJobs()) != 9 || slices.ContainsFunc(jobs.GetJobs(), func(j *coordv1.Job) bool { return (j.Element != nil) != want.jobs || j.GetSize() != 2 }) {
				t.Errorf("%s sees the jobs %v, %v", principal, jobs, err)
			}
			r, err := n.usageAs(principal).ListDeadLetters(t.Context(), &coordv1.ListDeadLettersRequest{Name: "c"})
			if len(r.GetLetters()) != 3 || slices.ContainsFunc(r.GetLetters(), func(l *coordv1.DeadLetterContent) bool { return (l.Element != nil) != want.letters }) {
				t.Errorf("%s sees the dead letters %v, %v", principal, r, err)
			}
		}
	})
}

func TestRemoveJobIsAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithQueue(t)
		_, err := removeJob(t, n.as("acquire-c"), "1-7")
		wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		_, err = removeJob(t, n.as("admin"), "1-7")
		testenv.Must(t, err)
		entries := n.auditEntries()
		if e := entries[len(entries)-1]; e.Verb != "admin" || e.Resource != "channel/c" || e.Detail != "id=1-7" || e.Index == 0 {
			t.Errorf("the audit entry is %+v", e)
		}
	})
}

// ExplainObject, GetObject and SearchObjects report the same status. Only those who may read the dead-letter channel
// learn about it.
func TestQueueStatus(t *testing.T) {
	const status = `running:2 ready:3 delayed:2 set_aside:2 failed:1 waiting_senders:1 capacity:9 size:18 size_limit:67108864
		oldest_age{seconds:2} longest_running{seconds:2} last_finished{seconds:2} last_failure{reason:"no disk" ago{seconds:2} session_id:1}`
	synctest.Test(t, func(t *testing.T) {
		n, ctx := startWithQueue(t), t.Context()
		newScript(t, n.as("admin")).park(`Send name:"c"`)
		time.Sleep(2 * time.Second)
		for principal, want := range map[string]string{"read-c": status, "read": status + ` dead_letter:"dead" dead_letters:3`} {
			explained, err := coordv1.NewInspectServiceClient(n.as(principal)).ExplainObject(ctx, &coordv1.ExplainObjectRequest{Kind: coordv1.Kind_KIND_CHAN, Name: "c"})
			testenv.Must(t, err)
			overview := coordv1.NewOverviewServiceClient(n.as(principal))
			object, err := overview.GetObject(ctx, &coordv1.GetObjectRequest{Kind: coordv1.Kind_KIND_CHAN, Name: "c"})
			testenv.Must(t, err)
			found, err := overview.SearchObjects(ctx, &coordv1.SearchObjectsRequest{Kind: coordv1.Kind_KIND_CHAN, Prefix: "c"})
			testenv.Must(t, err)
			for _, q := range []*coordv1.QueueStatus{explained.GetQueue(), object.GetExplanation().GetQueue(), found.GetObjects()[0].GetQueue()} {
				if q.GetLastFailure().GetWho() == nil {
					t.Fatalf("the status does not name the worker that failed: %v", q)
				}
				q.LastFailure.Who, q.SizeLimit = nil, min(q.GetSizeLimit(), 64<<20)
				wantText(t, q, want)
			}
		}
	})
}

func TestQueueStatusOfReceivers(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		for _, options := range []string{``, `fresh_only:true`, `priority:-2147483648`} {
			s.park(`Receive name:"c" capacity:1 acknowledge:true ` + options)
		}
		if q := n.explain(coordv1.Kind_KIND_CHAN, "c").GetQueue(); q.GetWaitingReceivers() != 3 || q.GetBackingOff() != 2 || q.GetOldestAge() != nil {
			s.t.Errorf("the status is %v", q)
		}
		s.park(`Receive name:"unbuffered" capacity:0`)
		if q := n.explain(coordv1.Kind_KIND_CHAN, "unbuffered").GetQueue(); q != nil {
			s.t.Errorf("a channel without a buffer has the status %v", q)
		}
	})
}

// At version 11, new features fail with advice, except over_limit, which falls back to the text of the reason.
func TestJobsAtVersion11(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderAt(t, 11)
		s := newScript(t, n.conn)
		s.do(`SetRetryPolicy name:"c" capacity:65536 policy{max_attempts:1 dead_letter:"dead"}`)
		for _, call := range []string{
			`Send name:"x" capacity:65537`, `SendAll name:"x" capacity:65537 elements:""`, `Receive name:"x" capacity:65537`,
			`CloseChannel name:"x" capacity:65537`, `SetRetryPolicy name:"x" capacity:65537`, `ResizeChannel name:"c" capacity:65537`,
			`Select arms{kind:KIND_CHAN name:"x" limit:65537 side:SIDE_RECEIVE}`, `Receive name:"c" acknowledge:true fresh_only:true`,
		} {
			s.refused(call, "UNFIT", "needs version 12 of the state machine, but the cluster uses version 11; upgrade")
		}
		s.do(`Acquire name:"permits" limit:65537`)
		o := n.newStreamClient(1).wantOp(`wait{arms{kind:KIND_CHAN name:"x" limit:65537 side:SIDE_SEND}}`, coordv1.Code_CODE_INVALID)
		if !strings.HasSuffix(string(o.GetData()), "coordctl upgrade finish") {
			t.Errorf("the outcome %v does not say what to do", o)
		}

		s.do(`Send name:"c" element:"v"`)
		if got := jobPages(t, n.conn, ``); got != "v" {
			t.Errorf("the jobs are %q", got)
		}
		_, err := removeJob(t, n.conn, "1-1")
		wantReason(t, err, coordv1.Reason_REASON_UNFIT)
		s.do(`Receive request_id:"1" name:"c" acknowledge:true`)
		s.want(`Nack delivery:"1" over_limit:true reason:"send: the cluster is low on memory"`, `result:NACK_RESULT_RETRY`)
		s.do(`Receive request_id:"2" name:"c" acknowledge:true`)
		s.want(`Nack delivery:"2" over_limit:true reason:"too many waits"`, `result:NACK_RESULT_DEAD`)
	})
}

func TestOnlyOverLimitSparesAnAttempt(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		s.do(`SetRetryPolicy name:"c" capacity:1048576 policy{max_attempts:1 dead_letter:"dead"}`)
		s.do(`Send name:"c"`)
		c := n.newStreamClient(1)
		c.wantOp(`wait{arms{kind:KIND_CHAN name:"c" limit:-1 side:SIDE_RECEIVE acknowledge:true}}`, coordv1.Code_CODE_GRANTED)
		c.wantOp(`nack{target:1 over_limit:true}`, coordv1.Code_CODE_DONE)
		s.want(`Receive request_id:"1" name:"c" acknowledge:true try:true`, `attempt:1`)
		s.want(`Nack delivery:"1" over_limit:true`, `result:NACK_RESULT_RETRY`)
		s.want(`Receive request_id:"2" name:"c" acknowledge:true try:true`, `attempt:1`)
		s.want(`Nack delivery:"2" reason:"the cluster is low on memory"`, `result:NACK_RESULT_DEAD`)
	})
}

// A leader of the previous release would deliver any job, so a follower must not forward the call.
func TestFollowerRejectsFreshOnlyAtVersion11(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		c.setVersions(11)
		c.start()
		follower := c.conns[(c.leader()+1)%3]
		time.Sleep(time.Second)
		_, err := coordv1.NewChannelServiceClient(follower).Receive(t.Context(), &coordv1.ReceiveRequest{Name: "c", FreshOnly: true})
		wantReason(t, err, coordv1.Reason_REASON_UNFIT) // the leader would report the missing lease
	})
}
