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

// A call is an op in a session of this node.
type call struct {
	session *session
	id      clientsession.CallID
	done    chan struct{}       // closed once event is set
	event   clientsession.Event // the final one
}

// An outcome is the result of an op.
type outcome struct {
	keyop.Result
	index uint64 // of the entry that has changed keys; 0 if none has
}

// await returns the outcome of the call. Once sending has ended, the op is not sent any more, and await waits a
// little longer for the outcome of an op that was sent. It gives up at once when ctx ends, which must also end
// sending. The call still gets its event then.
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
