package server_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// startSurveyed starts a follower in a cluster with more members, whose ids are also their addresses. ask
// answers for them, and may be nil.
func startSurveyed(t *testing.T, ask func(context.Context, string) (membership.Peer, error), others ...string) coordv1.OverviewServiceClient {
	t.Helper()
	n := startNode(t, func(cfg *server.Config, _ *raftstore.Config) {
		if ask != nil {
			cfg.Ask, cfg.Heard = ask, func(string) string { return "" }
		}
	})
	for _, id := range others {
		if err := n.engine.SetMember(t.Context(), raftstore.Member{ID: id, Address: id, Voter: true}); err != nil {
			t.Fatal(err)
		}
	}
	n.engine.follow(others[0])
	synctest.Wait()
	return coordv1.NewOverviewServiceClient(n.conn)
}

// healthText describes the members other than the first one, which is the node that was asked.
func healthText(r *coordv1.SurveyMembersResponse) string {
	var lines []string
	for _, h := range r.GetMembers()[1:] {
		lines = append(lines, fmt.Sprintf("%s: %t, lag %d, %q", h.GetMember().GetId(), h.GetAnswers(), h.GetLag(), h.GetProblem()))
	}
	return strings.Join(lines, "\n")
}

// The cluster commits an entry each millisecond. A member that answers early must not seem to lag.
func TestSurveyMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		overview := startSurveyed(t, func(ctx context.Context, id string) (membership.Peer, error) {
			p := membership.Peer{NodeID: id, ClusterID: "c1"}
			switch id {
			case "slow":
				time.Sleep(50 * time.Millisecond)
			case "behind":
				p.NotReady, p.Progress = "not caught up with the log", replica.Progress{Applied: 20}
				return p, nil
			case "silent":
				<-ctx.Done()
				return p, fmt.Errorf("ask peer: %w", ctx.Err())
			case "down":
				return p, errors.New("connection refused")
			case "wiped":
				p.NodeID = "new"
			}
			p.Applied = 100 + uint64(time.Since(began).Milliseconds())
			return p, nil
		}, "fast", "slow", "behind", "silent", "down", "wiped")
		got := answerTo(t, overview.SurveyMembers, ``)
		const want = `fast: true, lag 0, ""
slow: true, lag 0, ""
behind: true, lag 130, "not caught up with the log"
silent: false, lag 0, "no response within 400ms"
down: false, lag 0, "connection refused"
wiped: false, lag 0, "a different node, new, responds at its address; see coordctl member ls"`
		if text := healthText(got); text != want || time.Since(began) > 500*time.Millisecond {
			t.Errorf("after %v the members are\n%s\nwant\n%s", time.Since(began), text, want)
		}
		if self := got.GetMembers()[0]; self.GetLag() != 150 || self.GetMember().GetName() != "one" || !got.GetMembers()[1].GetMember().GetLeader() {
			t.Errorf("got %v, want this node 150 entries behind, and fast as the leader", got)
		}
	})
}

// Callers share a survey, also if the one that began it gives up.
func TestSurveyIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		overview := startSurveyed(t, func(ctx context.Context, id string) (membership.Peer, error) {
			asked.Add(1)
			time.Sleep(100 * time.Millisecond)
			return membership.Peer{NodeID: id, ClusterID: "c1"}, ctx.Err()
		}, "n2")
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := overview.SurveyMembers(impatient, &coordv1.SurveyMembersRequest{}); err == nil {
			t.Error("the survey took no time")
		}
		var callers sync.WaitGroup
		for i := range 10 {
			callers.Go(func() {
				time.Sleep(time.Duration(i/2) * 200 * time.Millisecond)
				if got, err := overview.SurveyMembers(t.Context(), &coordv1.SurveyMembersRequest{}); err != nil || !got.GetMembers()[1].GetAnswers() {
					t.Errorf("caller %d gets %v, %v", i, got, err)
				}
			})
		}
		callers.Wait()
		time.Sleep(time.Second)
		if answerTo(t, overview.SurveyMembers, ``); asked.Load() != 2 {
			t.Errorf("the member was asked %d times, want once for the first second and once afterwards", asked.Load())
		}
	})
}

func TestSurveyOfFixedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := healthText(answerTo(t, startSurveyed(t, nil, "n2").SurveyMembers, ``))
		if want := `n2: false, lag 0, "this node cannot query other members"`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
