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

// A cronRecord says how far a job has come: all ticks before Tick are over, and so is Tick unless it is
// running. Tick never goes back, so no clock can make a tick run again that is over.
//
// Replicas of different releases share the record. Fields may be added, but not changed.
type cronRecord struct {
	Tick     time.Time    `json:"tick"`
	State    tickState    `json:"state"`
	ExitCode int          `json:"exit_code,omitempty"`
	Attempt  int          `json:"attempt,omitempty"`
	Host     string       `json:"host,omitempty"`
	Token    client.Token `json:"token,omitempty,string"`

	stored []byte // as it is in the cluster; nil if it is not there
}

// A tickState says what has become of a tick.
type tickState string

const (
	tickNew       tickState = "new"     // no tick, but the time at which the first replica started
	tickRunning   tickState = "running" // or interrupted, if the lock has another holder by now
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
}

// next returns the record that the holder of the lock stores after last. due is false if there is nothing
// to do before the next tick.
func (r cronRules) next(last cronRecord, now time.Time) (next cronRecord, due bool) {
	switch {
	case last.State == tickRunning && last.Attempt >= r.maxAttempts:
		return cronRecord{Tick: last.Tick, State: tickAbandoned, Attempt: last.Attempt}, true
	case last.State == tickRunning:
		return cronRecord{Tick: last.Tick, State: tickRunning, Attempt: last.Attempt + 1}, true
	}
	latest, earliest := r.schedule.Last(now), now.Add(-r.catchUp)
	tick := latest
	switch {
	case !latest.After(last.Tick):
		return cronRecord{}, false
	case latest.Before(earliest):
		return cronRecord{Tick: latest, State: tickSkipped}, true
	case r.all && last.Tick.Before(earliest):
		tick = r.schedule.Next(earliest.Add(-1))
	case r.all:
		tick = r.schedule.Next(last.Tick)
	}
	return cronRecord{Tick: tick, State: tickRunning, Attempt: 1}, true
}

// A cronStore keeps the record of a job in a map.
type cronStore struct{ entries *client.Map[string, []byte] }

const cronKey = "last"

var (
	errRecordChanged = errors.New("another client has changed the record of the job")
	errNotARecord    = errors.New("its map has other data than the record of a job")
)

func newCronStore(c *client.Client, name string) cronStore {
	return cronStore{client.NewMap[string, []byte](c, name, client.WithCodec(client.Raw()))}
}

// load returns the record. If there is none, the job begins with the first tick after since.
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

// replace stores next if the record is still last, and returns it. Each attempt has a record of its own, so
// a replica cannot end a tick that another one has begun again. The call may be repeated after an error.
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
