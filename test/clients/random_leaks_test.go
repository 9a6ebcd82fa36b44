package clients_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
)

const (
	pollInterval = 200 * time.Millisecond

	// longRun is the number of calls from which a run also waits for idle connections to expire, which takes 30 s.
	longRun = 10_000
)

var (
	errLeakedHold    = errors.New("a session was reused although it had a hold or a waiter")
	errLeakedSession = errors.New("an idle client keeps sessions")
	errLeakedSocket  = errors.New("a client keeps connections")
)

// eventually is like testenv.Eventually, but returns the last error, which a planted bug is expected to cause.
func eventually(ctx context.Context, check func() error) error {
	for began := time.Now(); ; {
		if err := check(); err == nil || time.Since(began) > testenv.Patience || pause(ctx, pollInterval) != nil {
			return err
		}
	}
}

// sessions lists the client's sessions in the cluster. The request bypasses the faults.
func (s *subject) sessions(ctx context.Context) ([]*coordv1.Session, error) {
	answer, body, err := s.network.proxies[0].deliver(ctx, message{method: http.MethodGet, path: "sessions"})
	if err != nil {
		return nil, fmt.Errorf("list sessions: %w", err)
	}
	var list coordv1.ListSessionsResponse
	if answer.StatusCode != http.StatusOK || protojson.Unmarshal(body, &list) != nil {
		return nil, fmt.Errorf("list sessions: %s: %s", answer.Status, body)
	}
	return slices.DeleteFunc(list.GetSessions(), func(each *coordv1.Session) bool { return each.GetWho().GetName() != s.name }), nil
}

// watchSessions checks that each session serves one call at a time (rule K4), until ctx is cancelled. A check at the end
// would miss most leaked holds and waiters, because the next fault closes their session.
func (s *subject) watchSessions(ctx context.Context) error {
	for pause(ctx, pollInterval) == nil {
		sessions, _ := s.sessions(ctx) // it fails during an election; the run requires some samples
		for _, session := range sessions {
			s.outcomes.add("session sampled")
			if session.GetHolds()+session.GetWaits() > 1 {
				return fmt.Errorf("%w: %v", errLeakedHold, session)
			}
		}
	}
	return nil
}

// checkLeaks checks that an idle client leaves nothing in the cluster and releases its connections. It closes the client.
func (s *subject) checkLeaks() error {
	if err := eventually(s.ctx, func() error {
		sessions, err := s.sessions(s.ctx)
		if len(sessions) > 0 { // every hold and waiter belongs to a session
			return fmt.Errorf("%w: %v", errLeakedSession, sessions)
		}
		return err
	}); err != nil {
		return err
	}
	if *randomCalls >= longRun {
		if err := s.awaitSockets(len(s.network.proxies)); err != nil { // it may still poll the nodes (rule K19)
			return err
		}
	}
	if _, err := s.call(object{"do": "close", "id": "close"}, "ok"); err != nil {
		return err
	}
	return s.awaitSockets(0)
}

// awaitSockets asks the driver, because a proxy cannot tell whether a client has closed its end of a broken connection.
func (s *subject) awaitSockets(limit int) error {
	return eventually(s.ctx, func() error {
		r, err := s.call(object{"do": "sockets", "id": "sockets"}, "ok")
		if n := r.number("value"); n > limit {
			return fmt.Errorf("%w: %s has %d sockets, want at most %d", errLeakedSocket, s.name, n, limit)
		}
		return err
	})
}
