package run

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/schedule"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// This file holds the code that the once and cron commands share: parsing a schedule from the command line,
// and passing the tick to the user's command.

const (
	tickPlaceholder = "{tick}"
	envTick         = "COORD_TICK" // a nested coordctl passes it on, unless that coordctl has its own schedule

	// maxClockDifference is the maximum clock skew between hosts that share a job.
	maxClockDifference = time.Minute
)

const scheduleHelp = `SCHEDULE takes one of these forms:

  '30 3 * * 1-5'      crontab fields: minute, hour, day of month, month, day of week
  '*/10 * * * * *'    crontab fields preceded by a seconds field
  @daily              also @hourly, @weekly, @monthly and @yearly
  day                 the start of each second, minute, hour, day, week, month or year;
                      also hourly, daily and so on
  10m, '@every 10m'   a fixed interval, counted from the Unix epoch

Times are in UTC unless you pass --tz. If a daylight saving change skips a scheduled time,
the job runs at the moment of the change. If the time occurs twice, the job runs only the
first time. Schedules that match every hour keep running at their usual interval.

The scheduled time is passed to COMMAND in COORD_TICK and replaces {tick} in its
arguments.`

// wallClock returns the current time for comparison with ticks. It strips the monotonic reading, so
// that the schedule follows adjustments to the wall clock.
func wallClock() time.Time { return time.Now().Round(0) }

func registerZone(cmd *cobra.Command, zone *string) {
	cmd.Flags().StringVar(zone, "tz", "UTC", "time `ZONE` of the schedule, such as Europe/Berlin")
}

// parseSchedule reads SCHEDULE and --tz.
func parseSchedule(cmd *cobra.Command, spec, zoneName string) (*schedule.Schedule, error) {
	zone, err := schedule.Zone(zoneName)
	if err != nil {
		return nil, app.UsageError(cmd, "--tz "+display.Quote(zoneName)+": "+err.Error())
	}
	var s *schedule.Schedule
	interval, err := app.ParseDuration(strings.TrimSpace(strings.TrimPrefix(spec, "@every ")))
	switch {
	case err != nil:
		s, err = schedule.Parse(spec, zone)
	case zone != time.UTC:
		err = errors.New("an interval has no time zone: omit --tz, or use crontab fields or a unit such as day")
	default:
		s, err = schedule.Every(interval)
	}
	if err != nil {
		return nil, app.UsageError(cmd, "schedule "+display.Quote(spec)+": "+err.Error())
	}
	return s, nil
}

// zoneConflict returns a failure if the user has not passed --tz, and s would have other ticks in the zone that the
// system's cron uses. coordctl cannot adopt that zone, because all hosts must agree on the ticks. The zone is taken
// from CRON_TZ, TZ or now.Location().
func zoneConflict(a *app.App, cmd *cobra.Command, s *schedule.Schedule, now time.Time) *app.Failure {
	name := strings.TrimPrefix(cmp.Or(a.Getenv("CRON_TZ"), a.Getenv("TZ")), ":")
	zone, err := schedule.Zone(name)
	switch {
	case err == nil:
	case name == "", name == "UTC0", name[0] == '/':
		name, zone = "ZONE", now.Location()
	default: // a POSIX rule such as JST-9, which Go cannot read; assume an offset that changes the most ticks
		name, zone = "ZONE", time.FixedZone(name, 15*60)
	}
	for months := range 12 { // some zones equal UTC for part of the year
		if _, offset := now.AddDate(0, months, 0).In(zone).Zone(); !cmd.Flags().Changed("tz") && !s.SameAtOffset(offset) {
			fail := app.UsageError(cmd, "the schedule is in UTC, but has other ticks in this host's time zone")
			fail.Hint = "pass --tz " + shell.Quote(name) + " or --tz UTC, the same on all hosts"
			return fail
		}
	}
	return nil
}

// argvForTick returns a copy of argv, replacing each "{tick}" in the command's arguments with the given tick.
func argvForTick(argv []string, tick string) []string {
	argv = slices.Clone(argv)
	for i := 1; i < len(argv); i++ {
		argv[i] = strings.ReplaceAll(argv[i], tickPlaceholder, tick)
	}
	return argv
}
