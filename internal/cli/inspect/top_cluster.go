package inspect

import (
	"context"
	"errors"
	"sync/atomic"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/top"
)

// A topCluster implements top.Cluster for coordctl. After the first response, it accepts only nodes of the cluster that
// responded, or of a cluster restored from its backup. An action can therefore affect only the cluster on the screen.
type topCluster struct {
	app    *app.App
	reader *app.Nodes                // used by Read and Discover only
	route  atomic.Pointer[app.Route] // set by Discover, which runs before any action
}

func (c *topCluster) Read(ctx context.Context, call top.Call) error {
	err := c.reader.FollowRestore(ctx, "top", c.reader.Call(ctx, "top", call))
	f, ok := errors.AsType[*app.Failure](err)
	if !ok || c.route.Load() == nil {
		return err
	}
	if !f.Unreachable { // the screen does not need the command's name
		f.Action, f.Reason = f.Reason, ""
	}
	if f.Hint == app.StartClusterHint { // the cluster exists, so nobody should start another one
		f.Hint = "check the nodes and the network"
	}
	return f
}

func (c *topCluster) Discover(s *coordv1.StatusResponse) { c.route.Store(c.reader.Discover(s)) }

func (c *topCluster) Change(ctx context.Context, call top.Call) error {
	n := c.route.Load().OpenNodes()
	defer n.Close()
	f, failed := errors.AsType[*app.Failure](n.Call(ctx, "", call))
	if !failed {
		return nil
	}
	return actionError(f, f.MaybeDone)
}

func (c *topCluster) Redrive(ctx context.Context, channel, deadLetter string, count int64) (int64, error) {
	session, err := c.route.Load().Dial(ctx, "top")
	if err != nil {
		return 0, actionError(err, false)
	}
	defer session.Close() // the session holds nothing
	ctx, cancel := c.app.WithAnswerTimeout(ctx)
	defer cancel()
	d, err := session.Describe(ctx, client.KindChan, channel)
	if err != nil {
		return 0, actionError(app.SessionError("", err), false)
	}
	if d.RetryPolicy.DeadLetter != deadLetter {
		return 0, errors.New("its dead-letter channel has changed; review it and try again")
	}
	moved, err := client.NewChan[[]byte](session, channel, client.AnyCapacity).Redrive(ctx, int(count))
	return int64(moved), actionError(app.SessionError("", err), errors.Is(err, client.ErrUnknown) || ctx.Err() != nil)
}

// An unknownOutcomeError wraps top.ErrUnknown with a reason.
type unknownOutcomeError struct{ reason string }

func (e *unknownOutcomeError) Error() string { return e.reason }
func (e *unknownOutcomeError) Unwrap() error { return top.ErrUnknown }

// actionError rewords a failure for display in top. It omits the action's name, which top prints itself.
func actionError(err error, unknown bool) error {
	f, ok := errors.AsType[*app.Failure](err)
	if !ok {
		return err
	}
	text := f.Reason
	if f.Unreachable || f.Reason == "" { // in these cases, f.Action contains the explanation
		text = (&app.Failure{Action: f.Action, Reason: f.Reason}).Error()
	}
	switch {
	case unknown:
		return &unknownOutcomeError{text}
	case f.Hint != "" && f.Hint != app.StartClusterHint:
		text += "; " + f.Hint
	}
	return errors.New(text)
}
