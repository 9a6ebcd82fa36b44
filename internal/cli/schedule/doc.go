// Package schedule converts a job's schedule into ticks, the times at which the job is due.
//
// Ticks fall on whole seconds and depend only on the schedule and its time zone, so all hosts compute the same
// ticks regardless of when they started.
//
// Changes in the zone's UTC offset, such as daylight saving transitions, are handled as follows:
//
//   - A schedule restricted to certain hours fires once per scheduled time. If that time is skipped, it fires
//     at the transition. If the time occurs twice, it fires only on the first occurrence.
//   - A schedule that matches all 24 hours keeps firing at its usual interval. A skipped hour has no ticks,
//     and a repeated hour has ticks both times.
//
// Fields are parsed and matched by github.com/robfig/cron. That library is only given UTC times, because in other
// zones it drops skipped times and matches repeated times twice.
//
// The package does not read the clock or start jobs.
package schedule
