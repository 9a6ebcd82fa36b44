package world

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

const noteSize = 4000

// A unarySession is a session without a stream, as Python and TypeScript use it.
type unarySession struct {
	conn  grpc.ClientConnInterface
	lease *coordv1.Lease
	locks int // the number that it holds
}

// openUnary opens a session that is not renewed.
func openUnary(ctx context.Context, conn grpc.ClientConnInterface, ttl time.Duration) (*unarySession, error) {
	opened, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(ttl)})
	return &unarySession{conn: conn, lease: opened.GetLease()}, err
}

// lock acquires another lock, with a note of the given size.
func (s *unarySession) lock(ctx context.Context, note int) error {
	name := fmt.Sprint(crowdPrefix, s.lease.GetSessionId(), "/", s.locks)
	_, err := coordv1.NewLockServiceClient(s.conn).Lock(ctx, &coordv1.LockRequest{
		Lease: s.lease, RequestId: fmt.Sprint(s.locks), Names: []string{name}, Try: true, Note: strings.Repeat("n", note),
	})
	if err == nil {
		s.locks++
	}
	return err
}

func (s *unarySession) store(ctx context.Context, key string) error {
	op := &coordv1.MapOp{Name: crowdPrefix + "small", Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte(key), IdleTimeout: durationpb.New(time.Second)}
	_, err := coordv1.NewMapServiceClient(s.conn).Update(ctx, &coordv1.UpdateRequest{Lease: s.lease, RequestId: "store", Op: op})
	return err
}

// close keeps trying to end the session until ctx is done.
func (s *unarySession) close(ctx context.Context) {
	for {
		_, err := coordv1.NewSessionServiceClient(s.conn).CloseSession(ctx, &coordv1.CloseSessionRequest{Lease: s.lease})
		if status.Code(err) != codes.Unavailable || !sleep(ctx, time.Second) {
			return
		}
	}
}

// lockOnce acquires a lock in a new session, and then tries to store a small value.
func (w *world) lockOnce(ctx context.Context, host string) error {
	conn := w.connectCrowd(host, "")
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, w.allow(callTimeout))
	defer cancel()
	s, err := openUnary(ctx, conn, w.allow(callTimeout))
	if err != nil {
		return err
	}
	defer s.close(ctx)
	err = s.lock(ctx, 0)
	_ = s.store(ctx, host) // the oracle checks a rejection
	return err
}

// readCached has several sessions read one large result of a once, until the copies would exceed any limit. Nothing
// may be rejected because of them.
func (w *world) readCached(ctx context.Context, whileFull func(context.Context)) {
	const size, perSession = 40_000, 64
	conn := w.connectCrowd(crowdHost, "")
	defer conn.Close()
	fill, cancel := w.fillContext(ctx)
	defer cancel()
	var reads atomic.Int64
	var readers sync.WaitGroup
	name, ttl, onces := crowdPrefix+"cached/"+rand.Text(), w.allow(fillTime+2*fullTime), coordv1.NewOnceServiceClient(conn)
	for range 1 + 2*largestLimit/w.plan.scale/size/perSession {
		readers.Go(func() {
			s, err := openUnary(fill, conn, ttl)
			for i := 0; i < perSession && err == nil; i++ {
				var begun *coordv1.BeginResponse
				if begun, err = onces.Begin(fill, &coordv1.BeginRequest{Lease: s.lease, RequestId: fmt.Sprint(i), Name: name}); begun.GetToken() != 0 {
					_, err = onces.Complete(fill, &coordv1.CompleteRequest{
						Lease: s.lease, Run: fmt.Sprint(i), RequestId: "complete", Result: make([]byte, size), End: coordv1.OnceEnd_ONCE_END_RETURNED, Keep: durationpb.New(ttl),
					})
					if err != nil {
						cancel() // the others would wait for the result
					}
				}
				reads.Add(int64(len(begun.GetResult())))
			}
		})
	}
	readers.Wait()
	if reads.Load() > largestLimit/w.plan.scale {
		w.reach(cachedReadsExceed)
	}
	w.stayFull(ctx, whileFull)
}

// openSessions opens sessions and acquires locks until that is rejected. A retry of an earlier call must still return its result.
func (w *world) openSessions(ctx context.Context, whileFull func(context.Context)) {
	conn := w.connectCrowd(crowdHost, "")
	defer conn.Close()
	fill, cancel := w.fillContext(ctx)
	defer cancel()
	sessions := w.holdLocks(fill, conn)
	w.notef(crowdHost, "has opened %d sessions", len(sessions))
	if len(sessions) > 0 && sessions[0].locks > 0 {
		if sessions[0].locks--; isRejection(sessions[0].lock(fill, noteSize)) {
			w.failf("a retry returns the committed result", "The retry of a lock was rejected.")
		}
	}
	w.stayFull(ctx, whileFull)
	ctx, cancel = context.WithTimeout(ctx, w.allow(2*fillTime)) // then they have expired
	defer cancel()
	var closing sync.WaitGroup
	defer closing.Wait()
	for _, s := range sessions {
		closing.Go(func() { s.close(ctx) })
	}
}

// holdLocks acquires locks with long notes, a few in each session, until the cluster rejects one.
func (w *world) holdLocks(ctx context.Context, conn grpc.ClientConnInterface) []*unarySession {
	const perSession = 32
	var calling sync.WaitGroup
	sessions := make([][]*unarySession, w.crowdCallers())
	for i := range sessions {
		calling.Go(func() {
			for ctx.Err() == nil {
				s, err := openUnary(ctx, conn, w.allow(2*fillTime))
				if err == nil {
					sessions[i] = append(sessions[i], s)
				}
				for err == nil && s.locks < perSession {
					err = s.lock(ctx, noteSize)
				}
				if isRejection(err) {
					w.reach(lockRejected)
					return
				} else if err != nil {
					sleep(ctx, operatorInterval)
				}
			}
		})
	}
	calling.Wait()
	return slices.Concat(sessions...)
}
