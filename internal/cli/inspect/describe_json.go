package inspect

import (
	"strconv"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// descriptionJSON is the JSON representation of an object. Here and in the other JSON types, IDs, tokens,
// indexes and revisions are encoded as strings, so that parsers cannot round them. Durations use Go's
// format.
type descriptionJSON struct {
	Kind     string         `json:"kind"`
	Name     string         `json:"name"`
	Index    string         `json:"index"`
	Revision string         `json:"revision"`
	Limit    int64          `json:"limit,omitempty"` // limit of a semaphore, capacity of a channel
	Held     int64          `json:"held,omitempty"`  // number of permits, elements or entries; count of a wait group
	Unacked  int64          `json:"unacknowledged,omitempty"`
	Bytes    int64          `json:"bytes,omitempty"`
	Codec    string         `json:"codec,omitempty"`
	State    string         `json:"state,omitempty"`
	Holders  []*partyJSON   `json:"holders"`
	Waiters  []*partyJSON   `json:"waiters"` // in order, at most 100
	Waiting  int64          `json:"waiting"` // total number of waiters
	Past     []pastHoldJSON `json:"past,omitempty"`

	Bucket      *bucketJSON          `json:"bucket,omitempty"`   // of a limiter
	Reserved    int64                `json:"reserved,omitempty"` // tokens
	RetryPolicy *retryPolicyJSON     `json:"retry_policy,omitempty"`
	Delayed     int64                `json:"delayed,omitempty"`      // elements, included in Held
	SetAside    int64                `json:"set_aside,omitempty"`    // elements, included in Held
	DeadLetters []app.DeadLetterJSON `json:"dead_letters,omitempty"` // among the first 10 elements
	DueIn       string               `json:"due_in,omitempty"`       // time until a once expires, or the next delayed element is due
	Queue       *queueJSON           `json:"queue,omitempty"`        // of a buffered channel
}

type pastHoldJSON struct {
	Session   string            `json:"session_id"`
	Name      string            `json:"name,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Principal string            `json:"principal,omitempty"`
	Note      string            `json:"note,omitempty"`
	Value     string            `json:"value,omitempty"`
	Token     string            `json:"token,omitempty"`
	Shared    bool              `json:"shared,omitempty"`
	Count     int64             `json:"count"`
	Held      string            `json:"held"`
	Reason    string            `json:"reason"`
	Ended     time.Time         `json:"ended"`
	Revision  string            `json:"revision"`
}

func newDescriptionJSON(d *coordv1.Description, q *coordv1.QueueStatus, past []*coordv1.PastHold) descriptionJSON {
	v := descriptionJSON{
		Kind: display.Kind(d.GetKind()), Name: d.GetName(),
		Index:    strconv.FormatUint(d.GetIndex(), 10),
		Revision: strconv.FormatUint(d.GetRevision(), 10),
		Limit:    d.GetLimit(), Held: d.GetHeld(), Unacked: d.GetUnacknowledged(),
		Bytes: d.GetBytes(), Codec: d.GetCodec(), State: stateName(d.GetState()),
		Holders: newPartyJSONs(d.GetHolders()), Waiters: newPartyJSONs(d.GetWaiters()), Waiting: d.GetWaiting(),
		Bucket: newBucketJSON(d.GetBucket(), d.GetTokens()), Reserved: d.GetReserved(),
		RetryPolicy: newRetryPolicyJSON(d.GetRetryPolicy()), Delayed: d.GetDelayed(), SetAside: d.GetSetAside(),
		DueIn: formatOptional(d.GetDueIn()), Queue: newQueueJSON(q),
	}
	for _, l := range d.GetDeadLetters() {
		v.DeadLetters = append(v.DeadLetters, app.DeadLetterJSON{Channel: l.GetChannel(), Attempts: l.GetAttempts(), Reason: l.GetReason()})
	}
	for _, p := range past {
		v.Past = append(v.Past, pastHoldJSON{
			Session:   display.SessionID(p.GetSessionId()),
			Name:      p.GetWho().GetName(),
			Metadata:  p.GetWho().GetMetadata(),
			Principal: p.GetWho().GetPrincipal(),
			Note:      p.GetNote(),
			Value:     p.GetValue(),
			Token:     formatNonZero(p.GetToken()),
			Shared:    p.GetShared(),
			Count:     p.GetCount(),
			Held:      formatMillis(p.GetHeld().AsDuration()),
			Reason:    enumName(p.GetEndReason().String(), "END_REASON_"),
			Ended:     p.GetEnded().AsTime(),
			Revision:  strconv.FormatUint(p.GetRevision(), 10),
		})
	}
	return v
}

// partyJSON is a holder or a waiter.
type partyJSON struct {
	Session   string            `json:"session_id"`
	Name      string            `json:"name,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Principal string            `json:"principal,omitempty"`
	Note      string            `json:"note,omitempty"`
	Value     string            `json:"value,omitempty"`
	Token     string            `json:"token,omitempty"`
	Shared    bool              `json:"shared,omitempty"`

	Delegated bool `json:"delegated,omitempty"` // the program may already have unlocked it; see client.WithDelegation
	Redis     bool `json:"redis,omitempty"`
	Polling   bool `json:"polling,omitempty"` // a queued Redis client; if listed as a holder, its next attempt gets the lock
	Revoked   bool `json:"revoked,omitempty"` // revoked by an operator, but not yet released by its client

	Count    int64  `json:"count"`
	For      string `json:"for"`
	Priority int32  `json:"priority,omitempty"`
	Renewed  string `json:"renewed_ago"`
	TTL      string `json:"ttl,omitempty"` // TTL and Left are omitted for a Redis key without a TTL, and for a waiting Redis client
	Left     string `json:"lease_left,omitempty"`
	Delayed  string `json:"lock_delay_left,omitempty"` // remaining lock-delay or minimum hold
	TraceID  string `json:"trace_id,omitempty"`

	Group string  `json:"group,omitempty"`
	Slots []int64 `json:"slots,omitempty"`
}

func newPartyJSON(p *coordv1.Party) *partyJSON {
	if p == nil {
		return nil
	}
	v := &partyJSON{
		Session:   display.SessionID(p.GetSessionId()),
		Name:      p.GetWho().GetName(),
		Metadata:  p.GetWho().GetMetadata(),
		Principal: p.GetWho().GetPrincipal(),
		Note:      p.GetNote(),
		Value:     p.GetValue(),
		Token:     formatNonZero(p.GetToken()),
		Shared:    p.GetShared(),

		Delegated: p.GetDelegated(),
		Redis:     p.GetRedis(),
		Polling:   p.GetPolling(),
		Revoked:   p.GetRevoked(),

		Count:    p.GetCount(),
		For:      formatMillis(p.GetFor().AsDuration()),
		Priority: p.GetPriority(),
		Renewed:  formatMillis(p.GetRenewed().AsDuration()),
		TTL:      p.GetTtl().AsDuration().String(),
		Left:     formatMillis(display.LeaseLeft(p)),
		TraceID:  p.GetTraceId(),
		Group:    p.GetGroup(),
	}
	for _, r := range p.GetSlots() {
		for i := range r.GetCount() {
			v.Slots = append(v.Slots, r.GetFirst()+i)
		}
	}
	if !display.HasLease(p) {
		v.TTL, v.Left = "", ""
	}
	if p.GetDelayed() != nil {
		v.Delayed, v.Left = formatMillis(p.GetDelayed().AsDuration()), "0s"
	}
	return v
}

func newPartyJSONs(parties []*coordv1.Party) []*partyJSON {
	out := make([]*partyJSON, len(parties))
	for i, p := range parties {
		out[i] = newPartyJSON(p)
	}
	return out
}
