package run

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/schedule"
)

// A cronRecord stores a job's progress. All ticks before Tick are finished. Tick itself is also finished, unless
// State is tickRunning. Tick never decreases, so a clock change cannot cause a finished tick to run again.
//
// Replicas of different releases share the record. Fields may be added, but not changed.
type cronRecord struct {
	Tick     time.Time    `json:"tick"`
	State    tickState    `json:"state"`
	ExitCode int          `json:"exit_code,omitempty"`
	Attempt  int          `json:"attempt,omitempty"`
	Stops    int          `json:"stops,omitempty"` // attempts that do not count, because their replica was told to stop
	Host     string       `json:"host,omitempty"`
	Token    client.Token `json:"token,omitempty,string"`

	stored []byte // the encoded record as stored in the cluster; nil if it has not been stored
}

// A tickState is the progress or outcome of a tick.
type tickState string

const (
	tickNew       tickState = "new"     // no tick has run yet; Tick is when the first replica started
	tickRunning   tickState = "running" // the tick is running, or was interrupted if the lock has a new holder
	tickDone      tickState = "done"
	tickFailed    tickState = "failed"
	tickSkipped   tickState = "skipped"
	tickAbandoned tickState = "abandoned" // interrupted too often
)

// cronRules decide which ticks run.
type cronRules struct {
	schedule    *schedule.Schedule
	all         bool          // run each tick that is due, not only the latest
	catchUp     time.Duration // how late a tick may begin
	maxAttempts int
	since       time.Time // when the schedule took effect; earlier ticks do not run
}

// over returns the time up to which all ticks have been started or skipped.
func (r cronRules) over(last cronRecord) time.Time {
	if r.since.After(last.Tick) {
		return r.since
	}
	return last.Tick
}

// next returns the record that the lock's holder should store in place of last. If there is nothing to do before
// the next tick, it returns false.
func (r cronRules) next(last cronRecord, now time.Time) (next cronRecord, due bool) {
	switch {
	case last.State == tickRunning && last.Attempt-last.Stops >= r.maxAttempts:
		return cronRecord{Tick: last.Tick, State: tickAbandoned, Attempt: last.Attempt, Stops: last.Stops}, true
	case last.State == tickRunning:
		return cronRecord{Tick: last.Tick, State: tickRunning, Attempt: last.Attempt + 1, Stops: last.Stops}, true
	}
	latest, earliest := r.schedule.Last(now), now.Add(-r.catchUp)
	tick := latest
	switch {
	case !latest.After(r.over(last)):
		return cronRecord{}, false
	case latest.Before(earliest):
		return cronRecord{Tick: latest, State: tickSkipped}, true
	case r.all && r.over(last).Before(earliest):
		tick = r.schedule.Next(earliest.Add(-1))
	case r.all:
		tick = r.schedule.Next(r.over(last))
	}
	return cronRecord{Tick: tick, State: tickRunning, Attempt: 1}, true
}

// A cronStore keeps the record of a job in a map.
type cronStore struct{ entries *client.Map[string, []byte] }

// Keys of the map.
const (
	cronKey     = "last"
	scheduleKey = "schedule"
)

var (
	errRecordChanged = errors.New("another client has changed the job record")
	errNotARecord    = errors.New("the job's map contains data that is not a cron job record")
)

func newCronStore(c *client.Client, name string) cronStore {
	return cronStore{client.NewMap[string, []byte](c, name, client.WithCodec(client.Raw()))}
}

// load returns the job's record. If there is none, load creates one, so that the job begins with the first
// tick after since.
func (s cronStore) load(ctx context.Context, since time.Time) (cronRecord, error) {
	data, ok, err := s.entries.LoadContext(ctx, cronKey)
	if err == nil && !ok {
		if data, err = json.Marshal(cronRecord{Tick: since.UTC().Truncate(time.Second), State: tickNew}); err == nil {
			data, _, err = s.entries.LoadOrStoreContext(ctx, cronKey, data)
		}
	}
	if err != nil {
		return cronRecord{}, err
	}
	record := cronRecord{stored: data}
	if json.Unmarshal(data, &record) != nil || record.Tick.IsZero() || record.State == "" {
		return cronRecord{}, errNotARecord
	}
	return record, nil
}

// replace stores and returns next, provided that the stored record still equals last. Each attempt has a distinct
// record, so a replica cannot finish a tick that another replica has restarted. It is safe to retry after an error.
func (s cronStore) replace(ctx context.Context, last, next cronRecord) (_ cronRecord, err error) {
	if next.stored, err = json.Marshal(next); err != nil {
		return next, err
	}
	swapped, err := s.entries.CompareAndSwapContext(ctx, cronKey, last.stored, next.stored)
	if err != nil || swapped {
		return next, err
	}
	found, _, err := s.entries.LoadContext(ctx, cronKey)
	if err == nil && !bytes.Equal(found, next.stored) {
		err = errRecordChanged
	}
	return next, err
}

// A scheduleRecord holds the schedule of the most recently started replica, and the time at which it took
// effect.
type scheduleRecord struct {
	Schedule string    `json:"schedule"`
	Since    time.Time `json:"since,omitzero"`
}

// adopt stores this replica's schedule in the cluster and returns the time at which the schedule took
// effect. Ticks before that time are not run. If the schedule replaces a different one, the returned
// time is this replica's start time. Each replica calls adopt only once, so replicas that are already
// running keep their old schedule.
func (s cronStore) adopt(ctx context.Context, own *schedule.Schedule, last cronRecord, started time.Time) (since time.Time, err error) {
	data, found, err := s.entries.LoadContext(ctx, scheduleKey)
	if err != nil {
		return since, err
	}
	var stored scheduleRecord
	switch {
	case found && json.Unmarshal(data, &stored) == nil && stored.Schedule == own.String():
		if stored.Since.After(started) { // the clock of the replica that stored the schedule is ahead
			return started, nil
		}
		return stored.Since, nil
	// The schedule has changed if a different one is stored. Release 0.2.0 stores no schedule, so the schedule also
	// counts as changed if the last recorded tick is not one of its ticks.
	case found, last.State != tickNew && !own.Last(last.Tick).Equal(last.Tick):
		since = started.UTC().Truncate(time.Second)
	}
	if data, err = json.Marshal(scheduleRecord{own.String(), since}); err != nil {
		return since, err
	}
	return since, s.entries.StoreContext(ctx, scheduleKey, data)
}
