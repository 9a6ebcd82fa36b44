package run

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/schedule"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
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
func parseSchedule(a *app.App, cmd *cobra.Command, spec, zoneName string) (*schedule.Schedule, error) {
	zone, err := schedule.Zone(zoneName)
	if err != nil {
		return nil, app.UsageError(cmd, "--tz "+humanize.Quote(zoneName)+": "+err.Error())
	}
	var s *schedule.Schedule
	interval, err := app.ParseDuration(strings.TrimSpace(strings.TrimPrefix(spec, "@every ")))
	switch {
	case err != nil:
		if s, err = schedule.Parse(spec, zone); err == nil && !cmd.Flags().Changed("tz") {
			warnOfLocalZone(a, wallClock())
		}
	case zone != time.UTC:
		err = errors.New("an interval has no time zone: omit --tz, or use crontab fields or a unit such as day")
	default:
		s, err = schedule.Every(interval)
	}
	if err != nil {
		return nil, app.UsageError(cmd, "schedule "+humanize.Quote(spec)+": "+err.Error())
	}
	return s, nil
}

// warnOfLocalZone prints a warning if CRON_TZ, TZ or the host's settings specify a time zone other than UTC.
// Unlike the system's cron, coordctl ignores those settings and uses UTC, because all hosts must agree on the
// zone. The host's zone is taken from now.Location().
func warnOfLocalZone(a *app.App, now time.Time) {
	const warning = "coordctl: the schedule is in UTC, although %s; pass --tz %s, or --tz UTC to silence this warning\n"
	for _, variable := range []string{"CRON_TZ", "TZ"} {
		zone := strings.TrimPrefix(a.Getenv(variable), ":")
		if slices.Contains([]string{"", "UTC", "UTC0", "GMT", "GMT0"}, strings.TrimPrefix(zone, "Etc/")) {
			continue
		}
		if _, err := schedule.Zone(zone); err != nil {
			zone = "ZONE"
		}
		fmt.Fprintf(a.Log(), warning, variable+" is set", shell.Quote(zone))
		return
	}
	for months := range 12 { // some zones equal UTC for part of the year
		if _, offset := now.AddDate(0, months, 0).Zone(); offset != 0 && a.Getenv("CRON_TZ") == "" {
			fmt.Fprintf(a.Log(), warning, "this host uses another time zone", "ZONE")
			return
		}
	}
}

// argvForTick returns a copy of argv, replacing each "{tick}" in the command's arguments with the given tick.
func argvForTick(argv []string, tick string) []string {
	argv = slices.Clone(argv)
	for i := 1; i < len(argv); i++ {
		argv[i] = strings.ReplaceAll(argv[i], tickPlaceholder, tick)
	}
	return argv
}
