package schedule

import (
	"sort"
	"time"

	"github.com/robfig/cron/v3"
)

// A Schedule is an endless series of ticks. Get one from [Parse] or [Every].
type Schedule struct {
	fields   *cron.SpecSchedule // nil if the schedule is a fixed interval
	interval int64              // in seconds
	zone     *time.Location
	layout   string // the time layout that Format uses
	text     string
}

// String returns the fields and the time zone, or the interval. Schedules with the same string have the
// same ticks.
func (s *Schedule) String() string { return s.text }

// Format returns the name of a tick. Each tick has a unique name.
func (s *Schedule) Format(tick time.Time) string { return tick.In(s.zone).Format(s.layout) }

// Next returns the first tick after t.
func (s *Schedule) Next(t time.Time) time.Time {
	if s.fields == nil {
		past := (t.Unix()%s.interval + s.interval) % s.interval
		return time.Unix(t.Unix()-past+s.interval, 0).UTC()
	}
	for from := time.Unix(t.Unix()+1, 0).In(s.zone); ; {
		start, end := from.ZoneBounds()
		// In a leap year, ZoneBounds may return an end that is one day too early.
		if !end.IsZero() && !end.After(from) {
			end = end.Add(24 * time.Hour)
		}
		if tick := s.firstAtOffset(from, start); end.IsZero() || tick.Before(end) {
			return tick
		}
		from = end
	}
}

// firstAtOffset returns the first tick that is not before from. It assumes that the UTC offset that took effect at
// start never changes.
func (s *Schedule) firstAtOffset(from, start time.Time) time.Time {
	const allHours = 1<<24 - 1
	local := localSeconds(from)
	offset := local - from.Unix()
	if s.fields.Hour&allHours != allHours && !start.IsZero() {
		// Resume from the local time that the clocks had reached before the offset changed. The search then
		// includes the local times that the change skipped, and excludes those that it repeated.
		if reached := localSeconds(start.Add(-time.Second)) + 1; from.Equal(start) || reached > local {
			local = reached
		}
	}
	match, _ := firstMatch(s.fields, local) // Parse has verified that a match exists
	return time.Unix(max(match-offset, from.Unix()), 0).In(s.zone)
}

// localSeconds returns t's local wall-clock time as a Unix time, as if its time zone were UTC.
func localSeconds(t time.Time) int64 {
	_, offset := t.Zone()
	return t.Unix() + int64(offset)
}

// firstMatch returns the first Unix time at or after from that matches the fields in UTC.
func firstMatch(fields *cron.SpecSchedule, from int64) (match int64, ok bool) {
	// The library searches only five years ahead, but February 29 can take 40 years to fall on the same day
	// of the week again.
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

// Current returns the tick that a job started at t belongs to. This is the most recent tick, unless the
// next tick is closer and at most tolerance away. In that case, the clock that started the job is assumed
// to be ahead of the clock that reported t.
func (s *Schedule) Current(t time.Time, tolerance time.Duration) time.Time {
	last, next := s.Last(t), s.Next(t)
	if early := next.Sub(t); early <= tolerance && early < t.Sub(last) {
		return next
	}
	return last
}

// SameAtOffset reports whether the schedule would have the same ticks in a zone whose clocks are offset seconds
// ahead of those in its own zone.
func (s *Schedule) SameAtOffset(offset int) bool {
	const allDays, allMonths, allWeekdays, day = 1<<32 - 2, 1<<13 - 2, 1<<7 - 1, 24 * 60
	f := s.fields
	if f == nil || offset == 0 {
		return true
	}
	matches := func(minute int) uint64 { return f.Hour >> (minute % day / 60) & (f.Minute >> (minute % 60)) & 1 }
	for minute := day; minute < 2*day; minute++ { // starts at day, because offset may be negative
		if matches(minute) != matches(minute+offset/60) {
			return false
		}
	}
	return allDays&^f.Dom|allMonths&^f.Month|allWeekdays&^f.Dow == 0
}

// LongestGap returns the longest interval between consecutive ticks. Starting at tick, it examines 2,000
// ticks or four years, whichever comes first.
func (s *Schedule) LongestGap(tick time.Time) (longest time.Duration) {
	end := tick.AddDate(4, 0, 0)
	for n := 0; n < 2_000 && tick.Before(end); n++ {
		next := s.Next(tick)
		longest, tick = max(longest, next.Sub(tick)), next
	}
	return longest
}
