package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/membership"
	"coordd.dev/raftstore"
)

// A survey asks all members for their applied index. The members respond at different times, so in a busy
// cluster a member that responds early appears to lag. The survey therefore has a second round, which queries
// those members again. A member that is still behind is really lagging, because another member had applied the
// missing entries before the second round began.
const (
	surveyLimit     = 500 * time.Millisecond // timeout for both rounds together
	firstRoundLimit = 400 * time.Millisecond
	surveyLifetime  = time.Second // how long the result is cached

	// maxSurveyAllowance limits the extra time that a survey allows for slow connections, so that the
	// console's pages still load.
	maxSurveyAllowance = 2 * time.Second

	maxProblemBytes = 1 << 10
)

// A surveyCache shares one survey among all callers.
type surveyCache struct {
	mu     sync.Mutex
	latest *survey
}

type survey struct {
	done    chan struct{} // closed when the other fields are set
	members []*coordv1.MemberHealth
	ended   time.Time
}

// join returns the survey that is in progress or has recently finished. If there is none, it returns a new one, which
// the caller must complete.
func (c *surveyCache) join() (s *survey, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.latest != nil {
		select {
		case <-c.latest.done:
			if time.Since(c.latest.ended) < surveyLifetime {
				return c.latest, false
			}
		default:
			return c.latest, false
		}
	}
	c.latest = &survey{done: make(chan struct{})}
	return c.latest, true
}

// SurveyMembers implements coordv1.OverviewServiceServer.
func (o *overview) SurveyMembers(ctx context.Context, _ *coordv1.SurveyMembersRequest) (*coordv1.SurveyMembersResponse, error) {
	s, isNew := o.surveys.join()
	if isNew {
		s.members = o.survey(context.WithoutCancel(ctx)) // other callers may be waiting for this survey
		s.ended = time.Now()
		close(s.done)
	}
	select {
	case <-s.done:
		return &coordv1.SurveyMembersResponse{Members: s.members}, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func (o *overview) survey(ctx context.Context) []*coordv1.MemberHealth {
	allowance := min(o.cfg.SetupAllowance(), maxSurveyAllowance)
	ctx, cancel := context.WithTimeout(ctx, surveyLimit+allowance)
	defer cancel()
	firstRound, endRound := context.WithTimeout(ctx, firstRoundLimit+allowance)
	defer endRound()
	members := o.cfg.Log.Engine().Members()
	health := make([]*coordv1.MemberHealth, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() { health[i] = o.askMember(firstRound, m) })
	}
	asking.Wait()
	furthest := uint64(0)
	for _, h := range health {
		furthest = max(furthest, h.AppliedIndex)
	}
	for i, m := range members {
		if health[i].Answers && health[i].AppliedIndex < furthest {
			asking.Go(func() {
				if again := o.askMember(ctx, m); again.Answers {
					health[i] = again
				}
				health[i].Lag = furthest - min(furthest, health[i].AppliedIndex)
			})
		}
	}
	asking.Wait()
	leadership, _ := o.cfg.Log.Leadership()
	for i, m := range members {
		health[i].Member = (&cluster{Server: o.Server}).describeMember(ctx, m, leadership.LeaderID)
	}
	return health
}

// askMember returns a member's health. The caller fills in the Member and Lag fields.
func (o *overview) askMember(ctx context.Context, m raftstore.Member) *coordv1.MemberHealth {
	if m.ID == o.cfg.NodeID {
		h := &coordv1.MemberHealth{Answers: true, AppliedIndex: o.cfg.Replica.Index(), Details: o.cfg.Details()}
		if err := o.Ready(); err != nil {
			h.Problem = err.Error()
		}
		return h
	}
	if o.cfg.Ask == nil {
		return &coordv1.MemberHealth{Problem: "this node cannot query other members"}
	}
	p, err := o.cfg.Ask(ctx, membership.AddressOf(m))
	var problem string
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		problem = fmt.Sprintf("no response within %v", firstRoundLimit)
	case err != nil:
		problem = err.Error()
	case p.NodeID != m.ID || p.ClusterID != o.cfg.ClusterID:
		problem = fmt.Sprintf("a different node, %s, responds at its address; see coordctl member ls", p.NodeID)
	default:
		return &coordv1.MemberHealth{Answers: true, AppliedIndex: p.Applied, Problem: shortProblem(p.NotReady), Details: p.Details}
	}
	return &coordv1.MemberHealth{Problem: shortProblem(problem)}
}

// shortProblem truncates a message received from another node.
func shortProblem(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
}
