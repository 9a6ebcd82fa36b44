package console

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strconv"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// This file implements the actions that a user can take, except for those on a single dead letter or job (see
// letters.go and jobs.go). Each action has a confirmation page, and a POST handler that performs it.

// changeTimeout is how long a change may take before its outcome is reported as unknown.
const changeTimeout = 15 * time.Second

// fencingWarning is shown after a session or hold was ended without waiting for its client to stop.
const fencingWarning = "The client may still be working. Until it stops, only fencing tokens protect the data."

// A result is the content of the page that follows a change. It describes the change and links to a related page.
type result struct {
	Text string
	Next link
}

// logChange records a change in the node's regular log, because the node may not have an audit log.
func (c *Console) logChange(ctx context.Context, v *view, what string, err error, args ...any) {
	outcome := "done"
	if p := problemOfChange(err); p != nil {
		outcome = p.Error()
	}
	c.cfg.Logger.InfoContext(ctx, "console: "+what, append(args, "principal", v.User.Principal, "address", v.from, "outcome", outcome)...)
}

func (c *Console) askToRevoke(ctx context.Context, v *view) error {
	id, err := v.sessionID("id")
	if err != nil {
		return err
	}
	v.Content, err = c.describeSession(ctx, v, id)
	return err
}

func (c *Console) revoke(ctx context.Context, v *view) error {
	id, err := v.sessionID("id")
	if err != nil {
		return err
	}
	now, name := v.form.Has("now"), display.SessionID(id)
	_, err = coordv1.NewSessionServiceClient(c.cfg.Conn).RevokeSession(ctx, &coordv1.RevokeSessionRequest{SessionId: id, Now: now})
	c.logChange(ctx, v, "revoke session", err, "session", name, "now", now)
	if err != nil {
		return err
	}
	v.Title = "The session is revoked"
	v.Content = result{"Session " + name + " can no longer be renewed. It ends when the client closes it or its lease expires.", link{"Watch the session", v.sessionURL(id)}}
	if now {
		v.Content = result{"Session " + name + " has ended. " + fencingWarning, link{"Back to objects", Path}}
	}
	return nil
}

// A releasePage asks the user to confirm revoking a hold.
type releasePage struct {
	Object  link
	Holder  partyRow
	TTL     string // the TTL of the holder's session; empty if it has none
	Delayed bool   // the client has left, but a lock-delay or minimum hold is still in effect
	Next    *partyRow
}

// holdOf returns a request to revoke the hold that the URL's query parameters identify.
func holdOf(v *view) (*coordv1.RevokeHoldRequest, error) {
	kind, err := v.kind()
	if err != nil {
		return nil, err
	}
	session, err := v.sessionID("session")
	if err != nil {
		return nil, err
	}
	seq, err := strconv.ParseUint(v.input.Get("seq"), 10, 64)
	if err != nil {
		return nil, badInput("The URL does not specify a hold. Use the link next to the holder on the object's page.")
	}
	return &coordv1.RevokeHoldRequest{Kind: kind, Name: v.input.Get("name"), SessionId: session, Seq: seq, Now: v.form.Has("now")}, nil
}

func (c *Console) askToRelease(ctx context.Context, v *view) error {
	hold, err := holdOf(v)
	if err != nil {
		return err
	}
	r, err := c.getObject(ctx, v, false)
	if err != nil {
		return err
	}
	d := r.GetExplanation().GetDescription()
	p, err := c.findHolder(ctx, v, d.GetHolders(), hold)
	if err != nil {
		return err
	}
	page := &releasePage{
		Object: link{objectText(d.GetKind(), d.GetName()), v.objectURL(d.GetKind(), d.GetName())},
		Holder: v.newHolderRow(d, p), Delayed: p.GetDelayed() != nil,
	}
	if ttl := p.GetTtl().AsDuration(); ttl > 0 {
		page.TTL = display.Duration(ttl)
	}
	if len(d.GetWaiters()) > 0 {
		page.Next = new(v.newPartyRow(d.GetKind(), d.GetWaiters()[0]))
	}
	v.Content = page
	return nil
}

// findHolder returns the holder of a hold. If the URL identifies a job, it checks that job's worker instead of the
// listed holders, because a channel can have more holders than its description lists.
func (c *Console) findHolder(ctx context.Context, v *view, listed []*coordv1.Party, hold *coordv1.RevokeHoldRequest) (*coordv1.Party, error) {
	if v.input.Has("id") {
		job, err := c.findJob(ctx, v)
		if err != nil {
			return nil, err
		}
		listed = []*coordv1.Party{job.GetWorker()}
	}
	for _, p := range listed {
		if p.GetSessionId() == hold.GetSessionId() && p.GetSeq() == hold.GetSeq() {
			return p, nil
		}
	}
	return nil, &problem{http.StatusNotFound, "The hold has ended", "There is nothing to release. Go back to see who holds the object now."}
}

func (c *Console) release(ctx context.Context, v *view) error {
	hold, err := holdOf(v)
	if err != nil {
		return err
	}
	object := objectText(hold.GetKind(), hold.GetName())
	r, err := coordv1.NewObjectServiceClient(c.cfg.Conn).RevokeHold(ctx, hold)
	c.logChange(ctx, v, "release hold", err, "object", shorten(object), "session", display.SessionID(hold.GetSessionId()), "now", hold.GetNow())
	if err != nil {
		return err
	}
	done := result{Next: link{"Watch " + object, v.objectURL(hold.GetKind(), hold.GetName())}}
	switch within := r.GetEndsWithin().AsDuration(); {
	case within > 0:
		v.Title, done.Text = "The hold is revoked", "It ends when the client releases it, or in "+display.Duration(within)+" at the latest."
	case hold.GetNow():
		v.Title, done.Text = "The hold has ended", fencingWarning
	default:
		v.Title, done.Text = "The hold has ended", "No client was using it."
	}
	if n := r.GetOtherObjects(); n > 0 {
		done.Text += " This also releases " + display.Plural(int(n), "other object") + " acquired in the same call."
	}
	if r.GetSessionRevoked() {
		done.Text += " The client's whole session is revoked."
	}
	v.Content = done
	return nil
}

// A redrivePage asks the user to confirm redriving dead letters.
type redrivePage struct {
	Channel, DeadLetter link
	From                string // the name of the dead-letter channel, for the form
	NumDead             int64
	Letters             *letterList
}

func (c *Console) askToRedrive(ctx context.Context, v *view) error {
	const kind = coordv1.Kind_KIND_CHAN
	name := v.input.Get("name")
	r, err := c.overview.GetObject(ctx, &coordv1.GetObjectRequest{Kind: kind, Name: name})
	if err != nil {
		return err
	}
	if r.GetDeadLetters() == 0 {
		return &problem{http.StatusNotFound, "There are no dead letters", "This channel has none, or you do not have permission to read its dead-letter channel."}
	}
	from := r.GetExplanation().GetDescription().GetRetryPolicy().GetDeadLetter()
	letters, err := c.listLetters(ctx, v, r)
	v.Content = &redrivePage{v.objectLink(kind, name), v.objectLink(kind, from), from, r.GetDeadLetters(), letters}
	return err
}

func (c *Console) redrive(ctx context.Context, v *view) error {
	name := v.input.Get("name")
	count, err := strconv.ParseInt(v.form.Get("count"), 10, 64)
	if err != nil || count < 1 {
		return badInput("The number of dead letters must be 1 or more. Go back and correct it.")
	}
	moved, err := c.moveDeadLetters(ctx, name, v.form.Get("from"), count)
	c.logChange(ctx, v, "send dead letters back", err, "channel", shorten(name), "moved", moved)
	text := fmt.Sprintf("Sent back to %s: %s of %s requested.", shorten(name), display.Count(moved), display.Count(count))
	if p := problemOfChange(err); p != nil {
		if moved > 0 {
			p.Title, p.Text = "Only part of the request is confirmed", text+" Then an error occurred: "+p.Text
		}
		return p
	}
	if moved < count {
		text += " Either the channel is full, or there are no more dead letters."
	}
	v.Title, v.Content = display.Plural(int(moved), "dead letter")+" sent back", result{text, link{"Watch the channel", v.objectURL(coordv1.Kind_KIND_CHAN, name)}}
	return nil
}

// moveDeadLetters redrives up to count dead letters, using a temporary session.
func (c *Console) moveDeadLetters(ctx context.Context, channel, from string, count int64) (moved int64, err error) {
	sessions := coordv1.NewSessionServiceClient(c.cfg.Conn)
	opened, err := sessions.OpenSession(ctx, &coordv1.OpenSessionRequest{Who: &coordv1.Who{Name: "console of " + c.cfg.NodeName}})
	if err != nil {
		p := problemOf(err)
		p.Title = "Nothing was done"
		return 0, p
	}
	// If CloseSession fails, the session ends when its lease expires.
	defer func() { _, _ = sessions.CloseSession(ctx, &coordv1.CloseSessionRequest{Lease: opened.GetLease()}) }()
	for moved < count {
		step := min(count-moved, core.MaxRedrive)
		r, err := coordv1.NewChannelServiceClient(c.cfg.Conn).Redrive(ctx, &coordv1.RedriveRequest{
			Lease: opened.GetLease(), RequestId: rand.Text(), Name: channel, DeadLetter: from, Count: step,
		})
		if moved += r.GetMoved(); err != nil || r.GetMoved() < step {
			return moved, err
		}
	}
	return moved, nil
}
