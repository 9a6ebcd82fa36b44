package schedule

import (
	"sort"
	"time"

	"github.com/robfig/cron/v3"
)

// A Schedule is an endless series of ticks. Get one from [Parse] or [Every].
type Schedule struct {
	fields   *cron.SpecSchedule // nil for an interval
	interval int64              // in seconds
	zone     *time.Location
	layout   string // for Format
	text     string
}

// String returns the fields and the zone, or the interval. Schedules with the same text have the same ticks.
func (s *Schedule) String() string { return s.text }

// Format returns the name of a tick. No two ticks have the same.
func (s *Schedule) Format(tick time.Time) string { return tick.In(s.zone).Format(s.layout) }

// Next returns the first tick after t.
func (s *Schedule) Next(t time.Time) time.Time {
	if s.fields == nil {
		past := (t.Unix()%s.interval + s.interval) % s.interval
		return time.Unix(t.Unix()-past+s.interval, 0).UTC()
	}
	for from := time.Unix(t.Unix()+1, 0).In(s.zone); ; {
		start, end := from.ZoneBounds()
		if !end.IsZero() && !end.After(from) { // ZoneBounds may end a leap year one day early
			end = end.Add(24 * time.Hour)
		}
		if tick := s.firstAtOffset(from, start); end.IsZero() || tick.Before(end) {
			return tick
		}
		from = end
	}
}

// firstAtOffset returns the first tick at or after from, if the zone kept the offset that it has had since
// start.
func (s *Schedule) firstAtOffset(from, start time.Time) time.Time {
	const allHours = 1<<24 - 1
	local := localSeconds(from)
	offset := local - from.Unix()
	if s.fields.Hour&allHours != allHours && !start.IsZero() {
		// Go on where the clocks stood before the change. That adds skipped times, and leaves out repeated ones.
		if reached := localSeconds(start.Add(-time.Second)) + 1; from.Equal(start) || reached > local {
			local = reached
		}
	}
	match, _ := firstMatch(s.fields, local) // Parse has checked that there is one
	return time.Unix(max(match-offset, from.Unix()), 0).In(s.zone)
}

// localSeconds returns the Unix time at which clocks in UTC show the same as those in the zone of t do at t.
func localSeconds(t time.Time) int64 {
	_, offset := t.Zone()
	return t.Unix() + int64(offset)
}

// firstMatch returns the first Unix time at or after from that matches the fields in UTC.
func firstMatch(fields *cron.SpecSchedule, from int64) (match int64, ok bool) {
	// The library looks five years ahead. It can take 40 until February 29 is the same day of the week again.
	for years := 0; years <= 40; years += 4 {
		if t := fields.Next(time.Unix(from-1, 0).UTC().AddDate(years, 0, 0)); !t.IsZero() {
			return t.Unix(), true
		}
	}
	return 0, false
}

// Last returns the latest tick that is not after t.
func (s *Schedule) Last(t time.Time) time.Time {
	firstWithin := func(seconds int) time.Time { return s.Next(time.Unix(t.Unix()-int64(seconds), 0)) }
	hasTick := func(seconds int) bool { return !firstWithin(seconds).After(t) }
	span := 1
	for !hasTick(span) {
		span *= 2
	}
	return firstWithin(sort.Search(span, hasTick))
}

// Current returns the tick for which a job was started at t. That is the last one, unless the next one is
// nearer and at most tolerance away: then the clock that started the job is ahead of the one that says t.
func (s *Schedule) Current(t time.Time, tolerance time.Duration) time.Time {
	last, next := s.Last(t), s.Next(t)
	if early := next.Sub(t); early <= tolerance && early < t.Sub(last) {
		return next
	}
	return last
}

// LongestGap returns the longest time from one tick to the next, among the 2,000 ticks or four years that
// begin with tick.
func (s *Schedule) LongestGap(tick time.Time) (longest time.Duration) {
	end := tick.AddDate(4, 0, 0)
	for n := 0; n < 2_000 && tick.Before(end); n++ {
		next := s.Next(tick)
		longest, tick = max(longest, next.Sub(tick)), next
	}
	return longest
}
