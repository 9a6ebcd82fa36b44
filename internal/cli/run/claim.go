package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
)

// A Claim is an object that coordctl wants to hold while it runs a command. It defines how to acquire and
// describe the object, so that the runner can treat all kinds alike.
type Claim struct {
	Kind    client.Kind
	Name    string
	Acquire AcquireFunc

	// Exposure describes what can happen if the command keeps running after the hold is lost. token is 0 if the
	// hold has no fencing token.
	Exposure func(token client.Token) string

	words   wording
	share   share         // how much of the object the claim takes
	minHold time.Duration // minimum time the object stays held, even if released earlier
	retrier *app.Retrier  // applies the error policy to Acquire; nil unless the command is long-running
}

// An AcquireFunc asks the cluster for an object, and waits for it unless -n is set. If it returns an error,
// the hold must be nil.
type AcquireFunc func(ctx context.Context, c *client.Client) (Hold, error)

// A Hold is what a command runs under: a hold of a lock or semaphore, the leadership of an election, the
// right to run a once, an element of a channel, or a place in a wait group. Its methods are those of
// [client.Hold].
type Hold interface {
	holdState
	Unlock(ctx context.Context) error
}

// A holdState is the part of a Hold that a running command depends on.
type holdState interface {
	Token() client.Token
	Context() context.Context
	Err() error
	Lost() <-chan struct{}
}

// An inputHold is a Hold that passes input to the command, such as an element or slot numbers.
type inputHold interface {
	passTo(cmd *process.Command)
}

// asHold converts the results of a client method to those of an [AcquireFunc]. On error it returns an untyped nil,
// because an interface that contains a nil *client.Hold is not equal to nil.
func asHold(h *client.Hold, err error) (Hold, error) {
	if err != nil {
		return nil, err
	}
	return h, nil
}

// A wording holds the parts of messages that differ between kinds. Unset fields default to the wording for
// a lock.
type wording struct {
	missed   string // such as "not acquired"
	question string // such as "who holds it"
	freed    string // such as "it will be free"

	obstacle     func(holders []client.Holder) string          // why coordctl has to wait
	status       func(d *client.Description, ahead int) string // replaces obstacle during a wait, unless it returns ""
	mismatchHint func(err error) string                        // what to do if the object has other settings
}

// obstacleText says why coordctl has to wait, and how many waiters are ahead of it.
func (w wording) obstacleText(holders []client.Holder, ahead int) string {
	s := holdersText("held", holders)
	if w.obstacle != nil {
		s = w.obstacle(holders)
	}
	if ahead > 0 {
		s += ", " + display.Plural(ahead, "waiter") + " ahead"
	}
	return s
}

// statusText is like obstacleText, but uses the cluster's description of the object.
func (w wording) statusText(d *client.Description, ahead int) string {
	if w.status != nil {
		if s := w.status(d, ahead); s != "" {
			return s
		}
	}
	return w.obstacleText(d.Holders, ahead)
}

// unreportedText replaces statusText if the user may not read the object.
func (w wording) unreportedText() string {
	return "the cluster did not report " + cmp.Or(w.question, "who holds it")
}

// holdersText names the first of the holders. held is the verb, such as "held" or "led".
func holdersText(held string, holders []client.Holder) string {
	if len(holders) == 0 {
		return held + " by nobody now"
	}
	first := holders[0]
	s := held + " for " + display.Duration(first.For) + " by " + display.Sanitize(first.String())
	switch {
	case len(holders) > 1:
		return s + fmt.Sprintf(" and %d more", len(holders)-1)
	case first.Delayed > 0:
		return s + ", whose hold lasts for another " + display.Duration(first.Delayed)
	case first.Redis:
		return s + keyText(first)
	}
	return s
}

// keyText returns the clause to append to a sentence that names a Redis client as the holder.
func keyText(h client.Holder) string {
	switch {
	case h.Polling:
		return ", which will acquire it on its next attempt"
	case h.TTL == 0:
		return ", whose key has no TTL"
	}
	return ", whose key expires in " + display.Duration(h.TTL-h.Renewed)
}

// exposedTo returns the Exposure of an object that other clients can acquire. rival is a clause such as
// "another client may lead".
func exposedTo(rival string) func(client.Token) string {
	return func(token client.Token) string {
		if token == 0 {
			return rival + " at any moment, and nothing protects the data that this command writes"
		}
		return rival + " at any moment, and only the fencing token protects the data that this command writes"
	}
}

// describe returns the object's state. A channel that does not exist is described as empty.
func (c Claim) describe(ctx context.Context, cl *client.Client) (*client.Description, error) {
	d, err := cl.Describe(ctx, c.Kind, c.Name)
	if c.Kind == client.KindChan && errors.Is(err, client.ErrNotFound) {
		return new(client.Description), nil
	}
	return d, err
}

// isBlocked reports whether session would have to wait for the object that d describes.
func (c Claim) isBlocked(d *client.Description, session client.SessionID) bool {
	switch c.Kind {
	case client.KindChan:
		return d.Held <= d.Unacked+d.Delayed+d.SetAside
	case client.KindLimiter:
		return d.Tokens < float64(c.share.count)
	case client.KindSemaphore:
		return d.Held+c.share.count > d.Limit || d.Waiting > 0
	default:
		return slices.ContainsFunc(d.Holders, func(h client.Holder) bool { return h.Session != session })
	}
}

// ancestor returns the claim as nested runs see it, without its hold ID.
func (c Claim) ancestor() ancestor { return ancestor{kind: c.Kind, name: c.Name, share: c.share} }
