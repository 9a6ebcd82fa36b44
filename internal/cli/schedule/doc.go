// Package schedule converts a job's schedule into ticks, the times at which the job is due.
//
// Ticks fall on whole seconds and depend only on the schedule and its time zone. Every host therefore
// computes the same ticks, regardless of its start time.
//
// Changes in the zone's UTC offset, such as daylight saving transitions, are handled as follows:
//
//   - If a schedule is restricted to certain hours, it fires exactly once for each scheduled time.
//     When the clocks jump forward over that time, the schedule fires at the moment of the jump. When
//     the clocks go back and the time occurs twice, the schedule fires only on the first occurrence.
//   - A schedule that matches all 24 hours keeps firing at its usual interval. A skipped hour has no ticks,
//     and a repeated hour has ticks both times.
//
// Fields are parsed and matched by github.com/robfig/cron. This package passes only UTC times to that
// library, because the library handles daylight saving transitions differently: it ignores skipped
// times and fires twice for repeated times.
//
// The package does not read the clock or start jobs.
package schedule
