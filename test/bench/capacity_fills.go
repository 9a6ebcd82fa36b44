package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/rpcerror"
)

// lowOnCapacity is part of every warning and rejection of the capacity guard.
const lowOnCapacity = "the cluster is low on"

// A filler is a way for team A to use up the capacity of a cluster.
type filler struct {
	add     func(*fillRun, context.Context) error
	workers int    // concurrent calls of add
	cleanup string // the coordctl command that frees the space; empty if team A has to disconnect
}

func fillers() map[string]filler {
	take := func(resource string) filler {
		return filler{func(r *fillRun, ctx context.Context) error { return r.take(ctx, "a", resource) }, leakWorkers, cleanups[resource]}
	}
	return map[string]filler{
		"payloads":  take("channel_bytes"),
		"objects":   take("channels"),
		"sessions":  {(*fillRun).openSession, 16, cleanups["sessions"]}, // concurrent calls can overshoot the limit
		"watches":   {(*fillRun).watch, leakWorkers, ""},
		"stalls":    {(*fillRun).stall, 8, ""},
		"observers": {(*fillRun).observe, 8, ""},
		"reads":     {(*fillRun).readCached, 2, cleanups["sessions"]},
		"clients":   {func(r *fillRun, ctx context.Context) error { return r.addMember(ctx, true) }, 8, ""},
		"holders":   {func(r *fillRun, ctx context.Context) error { return r.addMember(ctx, false) }, 8, ""},
	}
}

// A fillStep is one part of a fill, such as "payloads" or "clients=1000".
type fillStep struct {
	filler
	kind   string
	amount int64        // zero means until team A is rejected
	added  atomic.Int64 // during the current phase
}

// parseFill parses steps that are separated by plus signs.
func parseFill(fill string) (steps []*fillStep, err error) {
	for step := range strings.SplitSeq(fill, "+") {
		kind, amount, fixed := strings.Cut(step, "=")
		s := &fillStep{filler: fillers()[kind], kind: kind}
		if s.add == nil {
			return nil, fmt.Errorf("-fill: unknown kind %q", kind)
		}
		if fixed {
			if s.amount, err = strconv.ParseInt(amount, 10, 64); err != nil || s.amount < 1 {
				return nil, fmt.Errorf("-fill: the amount in %q must be a positive number", step)
			}
		}
		steps = append(steps, s)
	}
	return steps, nil
}

// run adds the step's amount, and fails if any of it is rejected. Without an amount, it adds until every worker
// has been rejected.
func (s *fillStep) run(ctx context.Context, r *fillRun) error {
	if s.amount > 0 {
		return forEach(s.workers, int(s.amount), func(int) error { return s.addOne(ctx, r) })
	}
	return inParallel(s.workers, func(worker int) (err error) {
		for err == nil {
			err = s.addOne(ctx, r)
		}
		if !isRejection(err) {
			return err
		}
		if worker == 0 {
			r.progress("%s: stopped by: %v", s.kind, err)
		}
		return nil
	})
}

// addOne retries while the cluster is unavailable.
func (s *fillStep) addOne(ctx context.Context, r *fillRun) error {
	for {
		switch err := s.add(r, ctx); {
		case err == nil:
			s.added.Add(1)
			return nil
		case ctx.Err() != nil || isRejection(err) || !errors.Is(rpcerror.Classify(err), rpcerror.ErrUnavailable):
			return err
		}
	}
}

// isRejection reports whether a call has reached the cluster's capacity or one of the client's limits.
func isRejection(err error) bool {
	return strings.Contains(err.Error(), lowOnCapacity) || errors.Is(rpcerror.Classify(err), client.ErrLimit)
}

// openSession uses large metadata, because the session quota would otherwise be reached first.
func (r *fillRun) openSession(ctx context.Context) error {
	_, err := coordv1.NewSessionServiceClient(r.conns[r.names.Add(1)%nodes]).OpenSession(r.as(ctx, "a"), &coordv1.OpenSessionRequest{
		Ttl: durationpb.New(time.Hour), Who: &coordv1.Who{Metadata: map[string]string{"filler": strings.Repeat("x", 2_000)}},
	})
	return err
}

// watch starts a watch on a map and then stops reading it, so that the node has to buffer the changes.
// In the worst case, which is measured here, a single follower forwards all watches.
func (r *fillRun) watch(ctx context.Context) error {
	w, err := coordv1.NewInspectServiceClient(r.relay).Watch(r.as(ctx, "a"), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: "a/watched"})
	if err == nil {
		_, err = w.Recv()
	}
	return err
}

// stall is like watch, but also changes the map. Each watch thus stalls at different values, and cannot share its buffers.
func (r *fillRun) stall(ctx context.Context) error {
	return errors.Join(r.watch(ctx), r.changeWatched(ctx))
}

// observe watches an election as the Python and TypeScript clients do: over JSON, on its own connection to the leader.
func (r *fillRun) observe(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+r.leader+"/v1/objects:watch?kind=election&name=a/leader", http.NoBody)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+r.principals["a"].Token)
	response, err := (&http.Transport{TLSClientConfig: r.tls}).RoundTrip(req)
	if err != nil || response.StatusCode == http.StatusOK { // the watch lasts until ctx is cancelled
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode == http.StatusTooManyRequests {
		err = client.ErrLimit
	}
	return errors.Join(err, fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(body)))
}

// changeWatched stores a value just below gRPC's 64 KiB write quota, the size at which a watch buffers the most.
func (r *fillRun) changeWatched(ctx context.Context) error {
	return client.NewMap[int, []byte](r.clients["a"], "a/watched", client.WithCodec(client.Raw())).StoreContext(ctx, 1, make([]byte, largeValue))
}

// These describe the "reads" fill.
const (
	cachedName      = "a/cached" // of a map and of a once
	cachedBytes     = 40_000
	readsPerSession = 128 // the number of results that a session keeps
)

// cache stores the values that readCached reads. A flight's result is stored as a once.
func (r *fillRun) cache(ctx context.Context) error {
	value := strings.Repeat("x", cachedBytes)
	_, err := client.NewFlight[string](r.clients["a"], "a", client.WithKeep(time.Hour)).Do(ctx, "cached", func(context.Context, client.Token) (string, error) {
		return value, nil
	})
	return errors.Join(err, client.NewMap[int, string](r.clients["a"], cachedName).StoreContext(ctx, 1, value))
}

// readCached opens a session without a stream, as Python and TypeScript do, and reads the two cached values in
// turn. Reads are never rejected, so it then checks with a small write whether they have filled the cluster.
func (r *fillRun) readCached(ctx context.Context) error {
	conn, asA := r.conns[r.names.Add(1)%nodes], r.as(ctx, "a")
	session, err := coordv1.NewSessionServiceClient(conn).OpenSession(asA, &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour)})
	if err != nil {
		return err
	}
	load := &coordv1.MapOp{Name: cachedName, Verb: coordv1.MapVerb_MAP_VERB_LOAD_OR_STORE, Key: []byte("1")}
	err = forEach(32, readsPerSession, func(i int) error {
		var value []byte
		if id := strconv.Itoa(i); i%2 == 0 {
			res, err := coordv1.NewOnceServiceClient(conn).Begin(asA, &coordv1.BeginRequest{Lease: session.GetLease(), RequestId: id, Name: cachedName})
			if value = res.GetResult(); err != nil {
				return err
			}
		} else {
			res, err := coordv1.NewMapServiceClient(conn).Update(asA, &coordv1.UpdateRequest{Lease: session.GetLease(), RequestId: id, Op: load})
			if value = res.GetPrevious(); err != nil {
				return err
			}
		}
		if len(value) < cachedBytes {
			return fmt.Errorf("read %d returned only %d bytes", i, len(value))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.take(ctx, "a", "channels")
}
