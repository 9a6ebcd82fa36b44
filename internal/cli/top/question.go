package top

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// A verb is a kind of action.
type verb int

const (
	verbRevoke verb = iota + 1
	verbRelease
	verbRedrive
)

// A question is a confirmation prompt for an action. Once the user confirms, it represents the action itself.
type question struct {
	verb    verb
	subject subject // a copy, so that later reads cannot change the action's target
	now     bool    // end the session or the hold without waiting for its client
	// ends describes the holds and waits that would end with the session. It is nil until they have been read from
	// the cluster. The user cannot confirm a revocation while it is nil.
	ends []string
}

func (q *question) complete() bool { return q.verb != verbRevoke || q.ends != nil }

// name returns a short description of the action, for use in messages.
func (q *question) name() string {
	s := &q.subject
	switch q.verb {
	case verbRevoke:
		return "revoke session " + display.SessionID(s.session)
	case verbRelease:
		return "release " + objectName(s.kind, s.name)
	default:
		return "send " + display.Counted(s.deadLetters, "dead letter") + " back to " + objectName(s.kind, s.name)
	}
}

const (
	fencingWarning = "If the client is still working, only fencing tokens protect your data."
	exitWarning    = " A Go or Python program whose work does not stop in time may exit."
)

// page renders the prompt, including the action's consequences.
func (q *question) page(l layout) *page {
	p, s := &page{layout: l}, &q.subject
	p.print(styleDanger, capitalize(q.name())+when(q.now, " BY FORCE")+"?")
	var text []string
	switch q.verb {
	case verbRevoke:
		text = append([]string{when(s.client != "", "Client: "+s.client), "This also ends all its holds and waits."}, q.ends...)
		if !q.complete() {
			text = append(text, "Loading its holds and waits...")
		}
	case verbRelease:
		text = []string{
			"Holder: " + partyText(s.hold),
			fmt.Sprintf("Held for %s in session %s%s.", duration(s.hold.GetFor()), display.SessionID(s.session),
				when(s.hold.GetToken() != 0, fmt.Sprint(", with token ", s.hold.GetToken()))),
			"Only this hold is affected, never a later one. If the client locked several names in one call, it loses all of them.",
		}
	case verbRedrive:
		text = []string{"At most this many elements are moved from " + objectName(s.kind, s.deadLetter) + ". Their attempt counts are reset."}
	}
	for _, t := range text {
		if t != "" {
			p.print(stylePlain, t)
		}
	}
	if effect := q.effect(); effect != "" {
		p.print(stylePlain, "")
		p.print(styleWarning, effect)
	}
	return p
}

// effect explains when a revocation or a release takes effect, and what the risks are.
func (q *question) effect() string {
	const withoutStream = "it has no open stream on which to be notified."
	hold := q.subject.hold
	switch {
	case q.verb == verbRedrive:
		return ""
	case q.verb == verbRevoke && q.now:
		return "The session ends immediately. " + fencingWarning + exitWarning
	case q.verb == verbRevoke:
		return "The client cannot renew its lease, so the session lasts only until the lease expires." + exitWarning +
			" A Redis key without a TTL remains unless you force this action."
	case q.now:
		return "The hold ends immediately. " + fencingWarning + when(!hold.GetRedis(), " The client's whole session is revoked if "+withoutStream+exitWarning)
	case hold.GetDelayed() != nil:
		return "Only the lock-delay or minimum hold remains. Nothing changes unless you force this action."
	case hold.GetRedis():
		return "The Redis client is not notified, but cannot extend its key. A key without a TTL remains unless you force this action."
	}
	return "The client is asked to release the hold. Its whole session is revoked if it fails to comply within " +
		duration(hold.GetTtl()) + ", or if " + withoutStream + exitWarning
}

// An outcome is the result of an action.
type outcome struct {
	text string // the message to show to the user
	err  error
}

// carryOut performs the confirmed action.
func (q *question) carryOut(ctx context.Context, cluster Cluster) outcome {
	var done string // describes what is known to have happened
	var err error
	switch q.verb {
	case verbRevoke:
		done, err = q.revoke(ctx, cluster)
	case verbRelease:
		done, err = q.release(ctx, cluster)
	case verbRedrive:
		var moved int64
		moved, err = cluster.Redrive(ctx, q.subject.name, q.subject.deadLetter, q.subject.deadLetters)
		done = when(err == nil || moved > 0, capitalize(display.Counted(moved, "dead letter"))+" sent back to "+quote(q.subject.name)+".")
	}
	switch {
	case err == nil:
		return outcome{text: done}
	case errors.Is(err, ErrUnknown):
		return outcome{fmt.Sprintf("UNKNOWN OUTCOME of %q: it may or may not have taken effect. Check before you retry. (%v) %s", q.name(), err, done), err}
	}
	return outcome{fmt.Sprintf("FAILED to %s: %v. %s", q.name(), err, done), err}
}

func (q *question) revoke(ctx context.Context, cluster Cluster) (string, error) {
	err := cluster.Change(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewSessionServiceClient(conn).RevokeSession(ctx, &coordv1.RevokeSessionRequest{SessionId: q.subject.session, Now: q.now})
		return err
	})
	session := "Session " + display.SessionID(q.subject.session)
	switch {
	case err != nil:
		return "", err
	case q.now:
		return session + " has ended.", nil
	}
	return session + " is revoked and lasts only until its lease expires.", nil
}

func (q *question) release(ctx context.Context, cluster Cluster) (string, error) {
	s := &q.subject
	var r *coordv1.RevokeHoldResponse
	err := cluster.Change(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		r, err = coordv1.NewObjectServiceClient(conn).RevokeHold(ctx, &coordv1.RevokeHoldRequest{
			Kind: s.kind, Name: s.name, SessionId: s.hold.GetSessionId(), Seq: s.hold.GetSeq(), Now: q.now,
		})
		return err
	})
	if err != nil {
		return "", err
	}
	ends := " has ended."
	if r.GetEndsWithin().AsDuration() > 0 {
		ends = " ends within " + duration(r.GetEndsWithin()) + "."
	}
	return "The hold on " + objectName(s.kind, s.name) + ends +
		when(r.GetOtherObjects() > 0, " That includes "+display.Counted(r.GetOtherObjects(), "other object")+" acquired in the same call.") +
		when(r.GetSessionRevoked(), " Its whole session is revoked."), nil
}
