package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// cleanupCallTime is how long a cleanup call works before it responds, so that the client can show progress or stop.
const cleanupCallTime = 500 * time.Millisecond

// A cleanup describes a DeleteObjects, RevokeSessions or PurgeChannel request. Its page token is the encoded command
// for the next step.
type cleanup struct {
	action string
	detail string // for the audit log
	token  string

	plan func(machine.View) machine.StepResult

	// fits reports whether the command in a page token matches the request. This check is needed because permissions
	// are checked against the request, not against the token.
	fits func(machine.Command) bool
}

// DeleteObjects implements coordv1.UsageServiceServer.
func (s *usageService) DeleteObjects(ctx context.Context, req *coordv1.DeleteObjectsRequest) (*coordv1.DeleteObjectsResponse, error) {
	const action = "delete objects"
	kind, prefix := protocol.ParseKind(req.GetKind()), protocol.Clip(req.GetPrefix(), core.MaxName)
	if !kind.Stored() {
		return nil, apierror.Invalid(action, fmt.Sprintf("kind is %v", req.GetKind()), "choose semaphores, wait groups, onces, maps, channels or limiters")
	}
	if req.GetPageToken() == "" {
		return s.previewDeletion(ctx, kind, prefix, req.FromName)
	}
	return s.continueDeletion(ctx, action, kind, prefix, req.GetPageToken())
}

// RevokeSessions implements coordv1.UsageServiceServer.
func (s *usageService) RevokeSessions(ctx context.Context, req *coordv1.RevokeSessionsRequest) (*coordv1.RevokeSessionsResponse, error) {
	const action = "revoke sessions"
	client, err := parseClient(action, req.GetPrincipal(), req.GetHost())
	if err != nil {
		return nil, err
	}
	if client == quota.Nobody {
		return nil, apierror.Invalid(action, "neither principal nor host is set", "set one of them")
	}
	progress, err := s.cleanUp(ctx, cleanup{
		action: action, token: req.GetPageToken(), detail: fmt.Sprintf("client=%q now=%t ", client, req.GetNow()),
		plan: func(v machine.View) machine.StepResult { return v.PlanRevoke(client, req.GetNow()) },
		fits: func(c machine.Command) bool {
			step, ok := c.(*machine.RevokeSessions)
			return ok && step.Client == client && step.Now == req.GetNow()
		},
	})
	return &coordv1.RevokeSessionsResponse{Progress: progress}, err
}

// PurgeChannel implements coordv1.UsageServiceServer.
func (s *usageService) PurgeChannel(ctx context.Context, req *coordv1.PurgeChannelRequest) (*coordv1.PurgeChannelResponse, error) {
	action := protocol.CallName("purge", req.GetName())
	if err := protocol.CheckName(action, req.GetName()); err != nil {
		return nil, err
	}
	progress, err := s.cleanUp(ctx, cleanup{
		action: action, token: req.GetPageToken(), detail: fmt.Sprintf("only_delayed=%t ", req.GetOnlyDelayed()),
		plan: func(v machine.View) machine.StepResult { return v.PlanPurge(req.GetName(), req.GetOnlyDelayed()) },
		fits: func(c machine.Command) bool {
			step, ok := c.(*machine.Purge)
			return ok && step.Name == req.GetName() && step.OnlyDelayed == req.GetOnlyDelayed()
		},
	})
	return &coordv1.PurgeChannelResponse{Progress: progress}, err
}

// cleanUp returns a preview of the cleanup if the request has no page token. Otherwise, it executes the next steps.
func (s *usageService) cleanUp(ctx context.Context, c cleanup) (*coordv1.CleanupProgress, error) {
	if c.token == "" {
		admission.SetDetail(ctx, c.detail+"preview")
		var plan machine.StepResult
		err := s.scan(ctx, func() { plan = c.plan(s.cfg.Replica.View(false)) })
		return progressOf(plan), err
	}
	data, _ := base64.RawURLEncoding.DecodeString(c.token) // an invalid token fails in DecodeCommand
	step, err := machine.DecodeCommand(data)
	if err != nil || !c.fits(step) {
		return nil, wrongPageToken(c.action)
	}
	done, err := s.takeSteps(ctx, c.action, step)
	admission.SetDetail(ctx, fmt.Sprintf("%sremoved=%d left=%d", c.detail, done.Removed, done.Left))
	return progressOf(done), err
}

func wrongPageToken(action string) error {
	return apierror.Invalid(action, "page_token does not belong to this request",
		"use next_page_token from the previous response and keep the other fields unchanged, or start over")
}

// takeSteps proposes steps until the cleanup is complete or cleanupCallTime has passed, and sums their results.
func (s *usageService) takeSteps(ctx context.Context, action string, first machine.Command) (machine.StepResult, error) {
	sum, began := machine.StepResult{Next: first}, time.Now()
	for {
		index, result, err := s.cfg.Log.ProposeBackground(ctx, machine.AppendCommand(nil, sum.Next))
		admission.SetIndex(ctx, index)
		if err != nil {
			return sum, apierror.CallFailed(action, s.leadership.LeaderAddress(), err)
		}
		step, _ := result.(machine.StepResult)
		sum = machine.StepResult{Removed: sum.Removed + step.Removed, Left: sum.Left + step.Left, Next: step.Next}
		if sum.Next == nil || time.Since(began) >= cleanupCallTime {
			return sum, nil
		}
	}
}

func progressOf(p machine.StepResult) *coordv1.CleanupProgress {
	out := &coordv1.CleanupProgress{Removed: p.Removed, Left: p.Left}
	if p.Next != nil {
		out.NextPageToken = base64.RawURLEncoding.EncodeToString(machine.AppendCommand(nil, p.Next))
	}
	return out
}
