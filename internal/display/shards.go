package display

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// A ShardSet combines the objects that make up a shard set. All its lists of shards are in ascending order.
type ShardSet struct {
	Name  string
	Count int // of shards

	// Members has the workers, the oldest first; then the other owners; then the standbys that are listed.
	Members  []ShardMember
	Workers  int // members with a share
	Standbys int // also those that are not listed

	Owners  []*coordv1.Party // for each shard; nil if it has no owner
	Unowned []int
	Delayed []int         // those of Unowned that are in their lock-delay
	Delay   time.Duration // until the last lock-delay ends

	// These are set if the reader lacks permission to read the semaphore or the elections.
	WorkersHidden, OwnersHidden bool
}

// A ShardMember is a client that takes part in a set of shards.
type ShardMember struct {
	Party  *coordv1.Party // its call on the semaphore, or else its first leadership
	Value  string         // as the client chose it
	Role   ShardRole
	Shards []int
}

// A ShardRole says how a client takes part in a set of shards. JSON has the same words.
type ShardRole string

// The roles in a set of shards.
const (
	ShardWorker  ShardRole = "worker"  // has a share
	ShardLeaving ShardRole = "leaving" // is no worker any more, and still has shards
	ShardForeign ShardRole = "foreign" // uses an object of the set in another way, or with another number of shards
	ShardOwner   ShardRole = "owner"   // a worker or leaving; the semaphore, which would tell, is hidden
	ShardStandby ShardRole = "standby" // waits for a share
)

// ShardParts are the objects of which a set of shards consists, as far as the reader may see them.
type ShardParts struct {
	Name      string
	Semaphore *coordv1.Description     // nil if there is none
	Elections []*coordv1.ObjectSummary // in any order; those that are no shards of the set are ignored

	SemaphoreHidden, ElectionsHidden bool
}

// InUse reports whether a worker or an owner shows that the parts are a set of shards. Without both, a set
// looks like a plain semaphore.
func (p ShardParts) InUse() bool {
	return slices.ContainsFunc(p.Semaphore.GetHolders(), isWorker) || slices.ContainsFunc(p.Semaphore.GetWaiters(), isWorker) || p.notedCount() > 0
}

func isWorker(p *coordv1.Party) bool { return p.GetGroup() == core.ShardsGroup }

// notedCount returns the number of shards recorded in the first owner's note, or 0 if there is no such note.
func (p ShardParts) notedCount() int {
	for _, e := range p.Elections {
		if set, _, n := ShardOf(e.GetName(), e.GetHolder().GetNote()); n > 0 && set == p.Name {
			return n
		}
	}
	return 0
}

// ShardOf identifies a shard and its set from an election's name and its leader's note. n is the number of
// shards in the set, or 0 if the election is not a shard.
func ShardOf(election, note string) (set string, shard, n int) {
	set, shard, ok := core.ParseShardName(election)
	n, _ = strconv.Atoi(strings.TrimFunc(note, func(r rune) bool { return r < '0' || r > '9' })) // checked below
	if !ok || shard >= n || n > core.MaxShards || note != core.ShardNote(n) {
		return "", 0, 0
	}
	return set, shard, n
}

// ShardOfObject is ShardOf for any object, by its holder or else by its last hold.
func ShardOfObject(d *coordv1.Description, past []*coordv1.PastHold) (set string, shard, n int) {
	switch {
	case d.GetKind() != coordv1.Kind_KIND_ELECTION:
	case len(d.GetHolders()) > 0:
		return ShardOf(d.GetName(), d.GetHolders()[0].GetNote())
	case len(past) > 0:
		return ShardOf(d.GetName(), past[0].GetNote())
	}
	return "", 0, 0
}

// ShardSetIn returns the set of shards in an answer of the overview, or nil if it has another object.
func ShardSetIn(r *coordv1.GetObjectResponse) *ShardSet {
	d, owners := r.GetExplanation().GetDescription(), r.GetShards()
	if owners == nil {
		return nil
	}
	return NewShardSet(ShardParts{Name: d.GetName(), Semaphore: d, Elections: owners.GetElections(), ElectionsHidden: owners.GetHidden()})
}

// NewShardSet puts the parts together. It returns nil if neither the semaphore nor an owner gives a possible
// number of shards.
func NewShardSet(p ShardParts) *ShardSet {
	n := cmp.Or(p.Semaphore.GetLimit(), int64(p.notedCount()))
	if n < 1 || n > core.MaxShards {
		return nil
	}
	s := &ShardSet{Name: p.Name, Count: int(n), Owners: make([]*coordv1.Party, n), WorkersHidden: p.SemaphoreHidden, OwnersHidden: p.ElectionsHidden}
	// Start with all holders and waiters. The loops below subtract the listed calls that are not standbys.
	s.Standbys = int(p.Semaphore.GetHeld() + p.Semaphore.GetWaiting())
	for _, h := range p.Semaphore.GetHolders() {
		role := ShardForeign
		if isWorker(h) {
			role = ShardWorker
			s.Workers++
		}
		s.Standbys -= int(h.GetCount())
		s.Members = append(s.Members, ShardMember{Party: h, Value: h.GetNote(), Role: role})
	}
	if !s.OwnersHidden {
		s.addOwners(p.Elections)
	}
	for _, w := range p.Semaphore.GetWaiters() {
		role := ShardStandby
		if !isWorker(w) {
			role = ShardForeign
			s.Standbys--
		}
		s.Members = append(s.Members, ShardMember{Party: w, Value: w.GetNote(), Role: role})
	}
	return s
}

func (s *ShardSet) addOwners(elections []*coordv1.ObjectSummary) {
	for _, e := range elections {
		if set, shard, ok := core.ParseShardName(e.GetName()); ok && set == s.Name && shard < s.Count {
			s.Owners[shard] = e.GetHolder()
		}
	}
	for shard, p := range s.Owners {
		if left := p.GetDelayed(); left != nil {
			s.Owners[shard], s.Delayed, s.Delay = nil, append(s.Delayed, shard), max(s.Delay, left.AsDuration())
		}
		if s.Owners[shard] == nil {
			s.Unowned = append(s.Unowned, shard)
			continue
		}
		m := s.memberFor(p)
		m.Shards = append(m.Shards, shard)
	}
}

// memberFor returns the member that corresponds to a shard's leader, and adds a member if the leader holds no permit.
// Workers with the same session and value are indistinguishable, so their shards are divided evenly among them.
func (s *ShardSet) memberFor(leader *coordv1.Party) (found *ShardMember) {
	role := ShardLeaving
	if leader.GetNote() != core.ShardNote(s.Count) {
		role = ShardForeign
	} else if s.WorkersHidden {
		role = ShardOwner
	}
	for i := range s.Members {
		m := &s.Members[i]
		same := m.Party.GetSessionId() == leader.GetSessionId() && m.Value == leader.GetValue() && (m.Role == ShardForeign) == (role == ShardForeign)
		if same && (found == nil || len(m.Shards) < len(found.Shards)) {
			found = m
		}
	}
	if found != nil {
		return found
	}
	s.Members = append(s.Members, ShardMember{Party: leader, Value: leader.GetValue(), Role: role})
	return &s.Members[len(s.Members)-1]
}

// Client names the process of a member, without its value.
func (m ShardMember) Client() string { return Client(m.Party.GetSessionId(), m.Party.GetWho(), "") }

// State returns the role of a member and what is wrong with it, for example "worker, may be dead".
func (m ShardMember) State() string {
	switch {
	case MayBeDead(m.Party):
		return string(m.Role) + ", may be dead"
	case m.Party.GetRevoked():
		return string(m.Role) + ", revoked"
	}
	return string(m.Role)
}

// Remarkable reports whether the member is in a state that does not occur in a stable set.
func (m ShardMember) Remarkable() bool {
	return m.Role == ShardLeaving || m.Role == ShardForeign || MayBeDead(m.Party) || m.Party.GetRevoked()
}

// Ranges returns ascending numbers in the form "0-3, 7, 9-10", or "none".
func Ranges(numbers []int) string { return FirstRanges(numbers, len(numbers)) }

// FirstRanges is Ranges with at most limit ranges. It counts the other numbers: "0-3, 7 and 2 more".
func FirstRanges(numbers []int, limit int) string {
	var ranges []string
	for len(numbers) > 0 {
		if len(ranges) == limit {
			return fmt.Sprintf("%s and %d more", strings.Join(ranges, ", "), len(numbers))
		}
		n, text := 1, strconv.Itoa(numbers[0])
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		if n > 1 {
			text += "-" + strconv.Itoa(numbers[n-1])
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return cmp.Or(strings.Join(ranges, ", "), "none")
}
