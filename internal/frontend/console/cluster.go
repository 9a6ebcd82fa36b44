package console

import (
	"cmp"
	"context"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/frontend/console/figure"
)

// This file implements the cluster summary, and the Members and Activity pages.

// A clusterSummary is the line at the top of each page.
type clusterSummary struct {
	ID, Engine, Version      string
	Term                     uint64
	Leader                   string // the leader's name; empty if no leader is known
	NotReady                 string // why this node is not ready
	CredentialProblems       bool   // this node has an overdue certificate or stale issuer keys
	RejectsFiles             bool   // this node cannot use a file that has changed
	Sessions, Holds, Waiters int64
}

func summarize(s *coordv1.StatusResponse) *clusterSummary {
	summary := &clusterSummary{
		ID: s.GetClusterId(), Engine: s.GetEngine(), Version: s.GetVersion(), Term: s.GetTerm(), Leader: s.GetLeaderId(), NotReady: s.GetNotReadyReason(),
		Sessions: s.GetCounts().GetSessions(), Holds: s.GetCounts().GetHolds(), Waiters: s.GetCounts().GetWaiters(),
		CredentialProblems: len(display.CredentialProblems("", s.GetCertificates(), s.GetIssuers())) > 0,
		RejectsFiles:       len(s.GetRejectedFiles()) > 0,
	}
	for _, m := range s.GetMembers() {
		if m.GetLeader() {
			summary.Leader = memberName(m)
		}
	}
	return summary
}

func memberName(m *coordv1.Member) string { return shorten(cmp.Or(m.GetName(), m.GetId())) }

// A memberList is the content of the Members page.
type memberList struct {
	Warnings          []string
	Rows              []memberRow
	Voters, Answering int // Answering is the number of voters that responded
}

// Spare returns how many more voters can fail before the cluster loses its quorum. It is negative if no majority has
// responded.
func (l *memberList) Spare() int { return l.Answering - (l.Voters/2 + 1) }

type memberRow struct {
	ID, Name, Role string
	Own            bool // the member is the node that serves this console
	Answers        bool
	Problem        string
	Applied, Lag   int64
	Client, Peer   string // addresses

	Certificate, Backup, Memory detail
}

func (c *Console) loadMembers(ctx context.Context, v *view) error {
	began := time.Now()
	r, err := c.overview.SurveyMembers(ctx, &coordv1.SurveyMembersRequest{})
	v.idle = time.Since(began)
	if err != nil {
		return err
	}
	list := new(memberList)
	for _, h := range r.GetMembers() {
		m := h.GetMember()
		row := memberRow{
			ID: m.GetId(), Name: memberName(m), Role: display.MemberRole(m), Own: m.GetId() == c.cfg.NodeID,
			Answers: h.GetAnswers(), Problem: display.Sanitize(h.GetProblem()), Applied: int64(h.GetAppliedIndex()), Lag: int64(h.GetLag()),
			Client: m.GetClientAddress(), Peer: m.GetPeerAddress(),
		}
		row.setDetails(h.GetDetails())
		list.Warnings = append(list.Warnings, display.NodeWarnings(row.Name, h.GetDetails())...)
		if m.GetVoter() {
			list.Voters++
			if h.GetAnswers() {
				list.Answering++
			}
		}
		list.Rows = append(list.Rows, row)
	}
	v.Content = list
	return nil
}

func (c *Console) loadActivity(ctx context.Context, v *view) error {
	r, err := c.overview.GetActivity(ctx, &coordv1.GetActivityRequest{})
	if err != nil {
		return err
	}
	v.Content, err = figure.Activity(r)
	return err
}
