package figure

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
)

var (
	sampleNow   = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	sampleLinks = Links{
		Object:  func(_ coordv1.Kind, name string) string { return "/object?name=" + url.QueryEscape(name) },
		Session: func(id uint64) string { return fmt.Sprint("/session?id=", id) },
	}
)

func who(host string) *coordv1.Who {
	name, _, _ := strings.Cut(host, "-")
	return &coordv1.Who{Name: name, Metadata: map[string]string{"host": host, "pid": fmt.Sprint(800 + 37*len(host))}}
}

// contention builds a graph from lines such as "a waits x" and "b holds x cycle".
func contention(lines ...string) *coordv1.GetContentionResponse {
	r := new(coordv1.GetContentionResponse)
	var clients, objects []string
	for i, line := range lines {
		f := strings.Split(line, " ")
		if !slices.Contains(clients, f[0]) {
			clients = append(clients, f[0])
			r.Clients = append(r.Clients, &coordv1.ContendingClient{SessionId: uint64(len(clients)), Who: who(f[0])})
		}
		if !slices.Contains(objects, f[2]) {
			objects = append(objects, f[2])
			r.Objects = append(r.Objects, &coordv1.ContendedObject{Kind: coordv1.Kind_KIND_LOCK, Name: f[2]})
		}
		e := &coordv1.ContentionEdge{
			Client: int32(slices.Index(clients, f[0])), Object: int32(slices.Index(objects, f[2])), Holds: f[1] == "holds",
			For: durationpb.New(time.Duration(3+i*37%200) * time.Second), Cycle: int32(len(f) - 3),
		}
		e.SessionId = uint64(e.Client + 1)
		if e.Holds {
			r.Objects[e.Object].Holders++
		} else {
			r.Objects[e.Object].Waiting++
		}
		r.Edges = append(r.Edges, e)
	}
	return r
}

func typicalContention() *coordv1.GetContentionResponse {
	r := contention(
		"mail-1 holds outbox", "mail-2 waits outbox", "mail-3 waits outbox", "mail-4 waits outbox",
		"billing-1 holds orders/42 cycle", "billing-1 waits stock/7 cycle", "shipping-2 holds stock/7 cycle", "shipping-2 waits orders/42 cycle",
		"web-1 waits orders/42",
		"deploy-1 waits deploy/prod", "deploy-2 holds deploy/prod", "deploy-2 waits db/schema", "migrate-1 holds db/schema",
	)
	r.Objects[0].Waiting = 10_000
	return r
}

// randomContention has random edges, some of them marked as cycles whether they are or not.
func randomContention(rng *rand.Rand, objects, clients, edges int) *coordv1.GetContentionResponse {
	var lines []string
	for range edges {
		o := rng.IntN(objects)
		line := fmt.Sprintf("host-%d %s %s%d", rng.IntN(clients), []string{"holds", "waits", "waits"}[rng.IntN(3)], strings.Repeat("w界", o%9), o)
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	for i := range lines {
		if rng.IntN(8) == 0 {
			lines[i] += " cycle"
		}
	}
	r := contention(lines...)
	for _, o := range r.Objects {
		o.Waiting += rng.Int64N(2)
	}
	return r
}

func refusedDeadlock(waits int) *coordv1.RefusedDeadlock {
	r := &coordv1.RefusedDeadlock{Ago: durationpb.New(3 * time.Minute)}
	ref := func(i int, site string) *coordv1.Ref {
		return &coordv1.Ref{Kind: coordv1.Kind_KIND_LOCK, Name: fmt.Sprint("accounts/", i%waits), Site: site}
	}
	for i := range waits {
		r.Waits = append(r.Waits, &coordv1.CycleWait{
			SessionId: uint64(i + 1), Who: who(fmt.Sprint("bank-", i)), Holds: []*coordv1.Ref{ref(i, "transfer.go:41")}, Wants: ref(i+1, "transfer.go:47"),
		})
	}
	return r
}

// object has past holds of about the given length, one after the other, and then a current hold.
func object(past int, each, present time.Duration, clients, waiters int) *coordv1.GetObjectResponse {
	rng := rand.New(rand.NewPCG(1, 2))
	party := func(i int, age time.Duration) *coordv1.Party {
		return &coordv1.Party{SessionId: uint64(i + 1), Who: who(fmt.Sprint("worker-", i)), For: durationpb.New(age)}
	}
	d := &coordv1.Description{Kind: coordv1.Kind_KIND_LOCK, Holders: []*coordv1.Party{party(0, present)}}
	for i := range waiters {
		d.Waiters = append(d.Waiters, party(i+1, present*time.Duration(waiters-i)/time.Duration(waiters+1)))
	}
	r := &coordv1.GetObjectResponse{Explanation: &coordv1.ExplainObjectResponse{Description: d}, Now: timestamppb.New(sampleNow)}
	ended := sampleNow.Add(-present)
	for i := range past {
		held, p := each/2+time.Duration(rng.Int64N(int64(each))), party((i+1)%clients, 0)
		h := &coordv1.PastHold{
			SessionId: p.SessionId, Who: p.Who, Held: durationpb.New(held), Ended: timestamppb.New(ended), EndReason: coordv1.EndReason_END_REASON_RELEASED,
		}
		if i%11 == 4 {
			h.EndReason = coordv1.EndReason_END_REASON_EXPIRED
		}
		r.History, ended = append(r.History, h), ended.Add(-held)
	}
	return r
}

func activity(intervals int, load float64) *coordv1.GetActivityResponse {
	const interval = 30 * time.Second
	rng := rand.New(rand.NewPCG(1, 2))
	r := &coordv1.GetActivityResponse{Interval: durationpb.New(interval)}
	for i := range intervals {
		level := load * (1 + 0.3*math.Sin(float64(i)/9) + 0.2*rng.Float64())
		peak := level * (1 + 6*math.Exp(-math.Pow(float64(i-80)/6, 2)))
		r.Intervals = append(r.Intervals, &coordv1.Activity{
			Start: timestamppb.New(sampleNow.Add(time.Duration(i-intervals) * interval)), Covered: durationpb.New(interval),
			Commits: int64(level * 40_000), Grants: int64(level * 9000), Waiting: int64(peak * 20),
			MeanWait: durationpb.New(time.Duration(peak * 6e7)), LongestWait: durationpb.New(time.Duration(peak * (2 + rng.Float64()) * 1e8)),
		})
	}
	return r
}
