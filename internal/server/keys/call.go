package keys

import (
	"context"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server/protocol"
)

// A call is an op submitted in one of this node's sessions.
type call struct {
	session *session
	id      clientsession.CallID
	done    chan struct{}       // closed once event is set
	event   clientsession.Event // the call's final event
}

// An outcome is the result of an op.
type outcome struct {
	keyop.Result
	index uint64 // log index of the entry that changed keys; 0 if none did
}

// await returns the call's outcome. Once the "sending" context is done, the op is no longer sent or resent. If
// the op has already been sent by then, await waits up to outcomeLimit longer. If ctx is cancelled, await
// returns immediately, but the call still receives its final event later. Cancelling ctx must also cancel the
// "sending" context.
func (c *call) await(ctx, sending context.Context) (outcome, error) {
	select {
	case <-c.done:
		return c.outcome()
	case <-sending.Done():
	}
	c.session.withdraw(c)
	c.session.link.probeLeader()
	limit := time.NewTimer(outcomeLimit)
	defer limit.Stop()
	select {
	case <-c.done:
		return c.outcome()
	case <-limit.C:
	case <-ctx.Done():
	}
	return outcome{}, ErrUnknown
}

// outcome returns the outcome of a call that is done.
func (c *call) outcome() (outcome, error) {
	answer, _ := c.event.Body.(*coordv1.Outcome)
	switch c.event.Status {
	case clientsession.Done:
		r, err := protocol.ParseKeyResult(answer.GetData())
		if err != nil {
			return outcome{}, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		return outcome{r, uint64(answer.GetValue())}, nil
	case clientsession.Ended:
		return outcome{}, c.session.whyUnavailable()
	case clientsession.Refused:
		if answer.GetCode() == coordv1.Code_CODE_FORBIDDEN {
			return outcome{}, refuse(ErrForbidden, "the leader denied the command: %s", answer.GetData())
		}
		if answer.GetCode() == coordv1.Code_CODE_LIMIT {
			return outcome{}, refuse(ErrLimit, "%s", answer.GetData())
		}
		return outcome{}, refuse(ErrUnavailable, "the leader refused the command with %v; try again", answer.GetCode())
	default:
		return outcome{}, ErrUnknown
	}
}
