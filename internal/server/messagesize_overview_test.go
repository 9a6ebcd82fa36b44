package server

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/usage"
)

// addLargestOverviews adds the largest responses of OverviewService.
func addLargestOverviews(tb testing.TB, to map[string][]proto.Message) {
	m := newFullMachine(tb)
	election := func(i int) core.Arm {
		return core.Arm{On: protocol.Object(core.Election, longName(i)), Value: strings.Repeat("v", core.MaxCandidate)}
	}
	for i := range searchMax {
		s := m.openSession(&machine.Attach{}).Session
		m.applyOp(s, largestWait(election(i)))
		m.applyOp(s, largestWait(election(0)))
	}
	view := m.machine.View(0)

	objects := new(coordv1.SearchObjectsResponse)
	queue := &coordv1.QueueStatus{
		DeadLetter: longName(0), LastFailure: &coordv1.JobFailure{Reason: strings.Repeat("r", core.MaxReason), Who: protocol.DecodeWho(largestWho(tb))},
	}
	for _, o := range query.SearchObjects(view, &query.ObjectSearch{Page: machine.Page{Limit: searchMax}}).Objects {
		objects.Objects = append(objects.Objects, &coordv1.FoundObject{Summary: summaryOf(&o.Summary), DeadLetter: longName(0), Queue: queue})
	}
	past := slices.Repeat([]replica.KeptChange{{Change: machine.Change{
		Metadata: largestWho(tb), Note: strings.Repeat("n", core.MaxNote), Value: election(0).Value,
	}}}, pastHoldsMax)
	letter := &coordv1.DeadLetter{Channel: longName(0), Reason: strings.Repeat("r", core.MaxReason)}
	object := &coordv1.GetObjectResponse{
		Explanation:      explainPage(view, election(0).On, machine.Page{Limit: waitersMax}, past),
		History:          historyOf(past, func(*replica.KeptChange) time.Time { return time.Now() }).GetHolds(),
		FirstDeadLetters: slices.Repeat([]*coordv1.DeadLetter{letter}, firstDeadLetters),
	}
	shards := make([]machine.Summary, core.MaxShards)
	for i := range shards {
		shards[i] = machine.Summary{On: election(i).On, Holder: &view.Describe(election(1).On).Holders[0]}
	}
	set := &coordv1.GetObjectResponse{Explanation: explainHolds(view.Describe(election(0).On), nil), Shards: shardOwnersOf(shards)}
	session := &coordv1.Session{SessionId: math.MaxUint64, Who: protocol.DecodeWho(largestWho(tb))}
	member := &coordv1.MemberHealth{
		Member: &coordv1.Member{Id: longName(0), PeerAddress: longName(0), ClientAddress: longName(0)}, Problem: shortProblem(strings.Repeat("p", 1<<20)),
	}
	activity := &coordv1.Activity{Commits: math.MaxInt64, Grants: math.MaxInt64, Waiting: math.MaxInt64}

	to["OverviewService.SearchObjects"] = []proto.Message{objects}
	to["OverviewService.GetObject"] = []proto.Message{object, set}
	to["OverviewService.SearchSessions"] = []proto.Message{&coordv1.SearchSessionsResponse{Sessions: slices.Repeat([]*coordv1.Session{session}, searchMax)}}
	to["OverviewService.GetContention"] = []proto.Message{largestContention(tb)}
	to["OverviewService.GetActivity"] = []proto.Message{&coordv1.GetActivityResponse{
		Intervals: slices.Repeat([]*coordv1.Activity{activity}, int(time.Hour/replica.ActivityInterval)),
	}}
	to["OverviewService.SurveyMembers"] = []proto.Message{&coordv1.SurveyMembersResponse{Members: slices.Repeat([]*coordv1.MemberHealth{member}, maxMembers)}}
}

// largestContention returns a graph with the maximum number of edges, by making every edge part of a
// chain. A graph never has more clients than edges.
func largestContention(tb testing.TB) *coordv1.GetContentionResponse {
	const locks, each = 30, 10
	m := newFullMachine(tb)
	arm := func(i int, shared bool) core.Arm {
		return core.Arm{On: protocol.Object(core.Lock, longName(i%locks)), Shared: shared}
	}
	var sessions []core.SessionID
	for i := range locks * each {
		sessions = append(sessions, m.openSession(&machine.Attach{}).Session)
		m.applyOp(sessions[i], largestWait(arm(i, true)))
	}
	for i, s := range sessions {
		m.applyOp(s, largestWait(arm(i+1, false)))
	}
	out := contentionOf(query.FindContention(m.machine.View(0), &query.Scope{}, 0, protocol.ProcessOf))
	out.Clients = slices.Repeat(out.GetClients()[:1], len(out.GetEdges()))
	out.Refused = []*coordv1.RefusedDeadlock{{Waits: []*coordv1.CycleWait{{Note: strings.Repeat("n", replica.MaxRefusedBytes)}}}}
	return out
}

// addLargestUsage adds the largest responses of UsageService.
func addLargestUsage(tb testing.TB, to map[string][]proto.Message) {
	ledger := quota.NewLedger()
	for i := range 300 {
		for r := range quota.Resources() {
			ledger.Add(quota.Principal(longName(i)), r, r.Max())
		}
	}
	report := usage.Report(ledger, ledger.Clients(), true)
	for _, c := range report.GetClients() {
		report.Prefixes = append(report.Prefixes, &coordv1.PrefixUsage{Prefix: c.GetName(), Resources: c.GetResources()})
		report.Objects = append(report.Objects, &coordv1.ObjectUsage{Name: c.GetName(), Resources: c.GetResources()})
	}
	letter := &coordv1.DeadLetterContent{
		Element: make([]byte, core.MaxElement), DeadLetter: &coordv1.DeadLetter{Channel: longName(0), Reason: strings.Repeat("r", core.MaxReason)},
	}
	job := jobOf(&machine.Job{
		Value: string(letter.GetElement()), Dead: &core.DeadLetter{Channel: longName(0), Reason: letter.GetDeadLetter().GetReason()},
		Worker: &machine.Party{Metadata: largestWho(tb), Note: strings.Repeat("n", core.MaxNote)},
	}, true)
	to["UsageService.ListJobs"] = []proto.Message{&coordv1.ListJobsResponse{Jobs: []*coordv1.Job{{Element: make([]byte, jobPageBytes)}, job}}}
	to["UsageService.GetUsage"] = []proto.Message{report}
	to["UsageService.ListDeadLetters"] = []proto.Message{&coordv1.ListDeadLettersResponse{Letters: slices.Repeat([]*coordv1.DeadLetterContent{letter}, pageDefault)}}
	for _, method := range []string{"DeleteObjects", "RevokeSessions", "PurgeChannel"} {
		to["UsageService."+method] = []proto.Message{&coordv1.CleanupProgress{Examples: slices.Repeat([]string{longName(0)}, machine.PlanExamples)}}
	}
}
