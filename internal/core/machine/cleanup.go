package machine

import (
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// This file implements the operators' bulk cleanup commands (rule H5).

// The work done by a cleanup step is measured in bytes, so that it can be added to the sizes of the map
// entries and channel elements that the step deletes.
const (
	stepBytes   = 16 << 10 // work limit for one step
	recordBytes = 1 << 10  // cost of an object, a session or a call
	skipBytes   = 64       // cost of skipping another client's session
)

// RevokeSessions revokes the next batch of a client's sessions, including key sessions. Sessions with no holds and no
// unfinished tasks end immediately. If Now is set, all of them do.
type RevokeSessions struct {
	Client     quota.Client
	From, Last core.SessionID
	Now        bool
}

// Purge deletes the next batch of a channel's elements. See Purge in package channel.
type Purge struct {
	Name        string
	Last        channel.ElementID
	OnlyDelayed bool
	Keep        []uint64 // sorted send numbers of the elements that receivers held at the time of the preview
}

// RedriveLetter returns one dead letter to its channel. Its result is a core.Code.
type RedriveLetter struct {
	Name string
	ID   channel.ElementID
}

// RemoveJob removes one element from a channel (rule E15). Its result is the channel.JobState that the element was
// in, or 0 if there is no such element.
type RemoveJob struct {
	Name string
	ID   channel.ElementID
}

func (*RevokeSessions) command() {}

func (*Purge) command() {}

func (*RedriveLetter) command() {}

func (*RemoveJob) command() {}

// A StepResult is the result of DeleteObjects, DeleteListed, RevokeSessions and Purge. It is always zero before
// core.VersionOfQuotas.
type StepResult struct {
	Removed int64   // objects, sessions or elements that were removed
	Left    int64   // objects that are in use, or sessions that were only asked to release their holds
	Next    Command // the next step; nil after the last one
}

// inUse reports whether an object cannot be deleted now (rule E9).
func (m *Machine) inUse(on core.Object) bool {
	t := m.Traits(on)
	held := t.Unacked > 0 || t.Held > 0 && (on.Kind == core.Semaphore || on.Kind == core.WaitGroup) || on.Kind == core.Once && t.State == 0
	return held || m.queues.NumArmsOn(on) > 0 || m.heldShards(on) > 0
}

// deleteWork returns the cost of deleting an object's contents. For a limiter, it uses the number of
// reserved tokens as an upper bound on the number of reservations.
func (m *Machine) deleteWork(on core.Object) int64 {
	t := m.Traits(on)
	return t.Bytes + t.Held*table.Overhead + min(t.Reserved, stepBytes)*recordBytes
}

func (m *Machine) revokeSessions(c *RevokeSessions) (r StepResult) {
	if m.version < core.VersionOfQuotas {
		return r
	}
	work := int64(0)
	for s, client := range m.sessions.Clients(c.From) {
		if s > c.Last {
			break
		}
		if work += skipBytes; work > stepBytes {
			r.Next = &RevokeSessions{c.Client, s, c.Last, c.Now}
			break
		}
		st, live := m.sessions.Live(s)
		if !live || client != c.Client {
			continue
		}
		work += recordBytes * (1 + int64(st.OpenCalls))
		now := c.Now || !m.isReliedOn(s)
		if m.revoke(&Revoke{Session: s, Now: now}); now {
			r.Removed++
		} else {
			r.Left++
		}
	}
	return r
}

// isReliedOn reports whether a session has a hold or unfinished tasks, in which case a program may be relying on
// it.
func (m *Machine) isReliedOn(s core.SessionID) bool {
	if key := m.sessions.Key(s); key != nil {
		return !key.Place
	}
	for range m.sessions.HoldsOf(s) {
		return true
	}
	return m.waitGroups.HasBalances(s)
}

func (m *Machine) purge(c *Purge) (r StepResult) {
	if m.version < core.VersionOfQuotas {
		return r
	}
	n, bytes := m.purgeElements(c)
	if r.Removed = n; bytes >= stepBytes {
		r.Next = c
	}
	return r
}

func (m *Machine) purgeElements(c *Purge) (n, bytes int64) {
	on := channel.Named(c.Name)
	if n, bytes = m.channels.Purge(on, c.Last, c.Keep, c.OnlyDelayed, stepBytes); n > 0 {
		m.channelChanged(on, false)
	}
	return n, bytes
}

func (m *Machine) redriveLetter(c *RedriveLetter) core.Code {
	if m.version < core.VersionOfQuotas {
		return core.Invalid
	}
	on := channel.Named(c.Name)
	code := m.channels.RedriveLetter(on, c.ID)
	if code == core.Done {
		m.channelChanged(on, false)
		m.channelChanged(channel.Named(m.Traits(on).Policy.DeadLetter), false)
	}
	return code
}

func (m *Machine) removeJob(c *RemoveJob) channel.JobState {
	if m.version < core.VersionOfJobs {
		return 0
	}
	on := channel.Named(c.Name)
	state := m.channels.Remove(on, c.ID)
	if state != 0 {
		m.channelChanged(on, false)
	}
	return state
}
