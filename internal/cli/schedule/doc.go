// Package schedule turns the schedule of a job into ticks: the moments at which the job is due.
//
// Ticks are whole seconds, and depend only on the schedule and its time zone. So all hosts compute the
// same ones, whenever they were started.
//
// When the time zone changes its offset, as for daylight saving:
//
//   - A schedule that names hours has one tick for each time of day. If that time is skipped, the tick
//     is at the moment of the change. If it is repeated, only the first one is a tick.
//   - A schedule for all 24 hours keeps its pace: it has no ticks for a skipped hour, and ticks in both
//     of two repeated hours.
//
// github.com/robfig/cron parses and matches the fields, but only ever sees UTC, because it drops skipped
// times and matches repeated ones twice.
//
// The package has no clock and starts no jobs.
package schedule
