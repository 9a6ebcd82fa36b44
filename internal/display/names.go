package display

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core"
)

// Sanitize replaces characters that a terminal might interpret. It leaves spaces unchanged.
func Sanitize(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return unicode.ReplacementChar
	}, s)
}

// Kind returns the name of a kind. A kind that only newer nodes know has a number.
func Kind(k coordv1.Kind) string { return core.Kind(k).String() }

// SessionID returns an id in 16 hexadecimal digits.
func SessionID(id uint64) string { return fmt.Sprintf("%016x", id) }

// ParseSessionID accepts the 16 hexadecimal digits of SessionID, and the decimal numbers of the
// HTTP API. In a restored cluster these have 16 digits too, but only hexadecimal ids begin with 0.
func ParseSessionID(s string) (uint64, error) {
	base := 10
	if len(s) == len(SessionID(0)) && (s[0] == '0' || strings.Trim(s, "0123456789") != "") {
		base = 16
	}
	id, err := strconv.ParseUint(s, base, 64)
	if err != nil || id == 0 {
		return 0, errors.New("not a session id: use all 16 hexadecimal digits, or the decimal id from the HTTP API")
	}
	return id, nil
}

// Party names a party as the errors of the client do, and adds its principal: "host-a pid 812 (billing) as team-a".
func Party(p *coordv1.Party) string {
	return Holder(p.GetSessionId(), p.GetWho(), p.GetNote(), p.GetRedis())
}

// Client is like Party, for messages that do not indicate whether the client is a Redis client.
func Client(session uint64, w *coordv1.Who, note string) string {
	return Holder(session, w, note, LooksLikeRedis(w))
}

// Holder is Process with the principal of the client, if it has one.
func Holder(session uint64, w *coordv1.Who, note string, redis bool) string {
	return Process(session, w, note, redis) + As(w)
}

// As returns what follows the name of a client that has a principal, and otherwise "".
func As(w *coordv1.Who) string {
	if w.GetPrincipal() == "" {
		return ""
	}
	return " as " + Quote(w.GetPrincipal())
}

// Process names a client by its host and process, and by the note of its call or else by its name.
func Process(session uint64, w *coordv1.Who, note string, redis bool) string {
	return Sanitize(client.Holder{
		Session: client.SessionID(SessionID(session)), Name: w.GetName(), Metadata: w.GetMetadata(), Note: note, Redis: redis,
	}.String())
}

// LooksLikeRedis reports whether w has the metadata that nodes give to Redis clients. Past holds and changes have no
// other sign of them.
func LooksLikeRedis(w *coordv1.Who) bool {
	m := w.GetMetadata()
	return m["host"] == "" && m["address"] != "" && m["node"] != ""
}

// Role says what the session of a search does with an object. It is empty if the search named no session.
func Role(o *coordv1.FoundObject) string {
	switch {
	case o.GetSessionHolds() && o.GetSessionWaits():
		return "holds and waits for"
	case o.GetSessionHolds():
		return "holds"
	case o.GetSessionWaits():
		return "waits for"
	}
	return ""
}

// Unacknowledged is the verb that Ending returns if a receiver gave up a channel's element. The history does not
// record whether that counted as a failed attempt.
const Unacknowledged = "failed or requeued"

// Ending returns how a hold ended, and the reason if its holder did not end it.
func Ending(kind coordv1.Kind, r coordv1.EndReason) (verb, reason string) {
	if kind == coordv1.Kind_KIND_WAIT_GROUP {
		return "cut short", "it left tasks unfinished"
	}
	released := "released"
	if kind == coordv1.Kind_KIND_CHAN {
		released = Unacknowledged
	}
	switch r {
	case coordv1.EndReason_END_REASON_RELEASED:
		return released, ""
	case coordv1.EndReason_END_REASON_ACKNOWLEDGED:
		return "acknowledged", ""
	case coordv1.EndReason_END_REASON_COMPLETED:
		return "done", ""
	case coordv1.EndReason_END_REASON_EXPIRED:
		return "lost", "its lease expired"
	case coordv1.EndReason_END_REASON_REPLACED:
		return "lost", "its client opened a new session"
	case coordv1.EndReason_END_REASON_REVOKED:
		return "lost", "an operator revoked it"
	case coordv1.EndReason_END_REASON_LEFT:
		return released, "its client closed the session"
	case coordv1.EndReason_END_REASON_TRANSFERRED:
		return "handed over", ""
	case coordv1.EndReason_END_REASON_DELAY_OVER:
		return "freed", "its lock-delay or minimum hold is over"
	default:
		return "ended", "reason " + strings.ToLower(strings.TrimPrefix(r.String(), "END_REASON_"))
	}
}
