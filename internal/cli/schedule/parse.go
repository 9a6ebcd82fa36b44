package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // containers often have no database of time zones

	"github.com/robfig/cron/v3"
)

// Zone returns the time zone with the given IANA name. It rejects the local time zone, which may differ
// between hosts.
func Zone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" || name == "localtime" {
		return nil, errors.New("unknown time zone: use a name such as UTC or Europe/Berlin")
	}
	return zone, nil
}

// Every returns a schedule that ticks at each multiple of d since the Unix epoch.
func Every(d time.Duration) (*Schedule, error) {
	if d < time.Second || d > 366*24*time.Hour || d%time.Second != 0 {
		return nil, errors.New("an interval must be a whole number of seconds from 1s to 366d")
	}
	return &Schedule{interval: int64(d / time.Second), zone: time.UTC, layout: time.RFC3339, text: "@every " + d.String()}, nil
}

// Parse parses a calendar schedule: five crontab fields, six fields starting with seconds, a shorthand
// such as @daily, or a unit such as day. For the units day, week, month and year, [Schedule.Format] names
// each tick by its date alone.
func Parse(spec string, zone *time.Location) (*Schedule, error) {
	s := &Schedule{zone: zone, layout: time.RFC3339}
	spec = strings.ToLower(strings.TrimSpace(spec))
	spec = cmp.Or(map[string]string{"hourly": "hour", "daily": "day", "weekly": "week", "monthly": "month", "yearly": "year"}[spec], spec)
	if slices.Contains([]string{"day", "week", "month", "year"}, spec) {
		s.layout = time.DateOnly
	}
	fields := strings.Fields(expand(spec))
	switch {
	case strings.Contains(spec, "tz="): // the cron library would accept a time zone here, or panic on it
		return nil, errors.New("the time zone is not part of the schedule: use --tz")
	case spec == "@reboot":
		return nil, errors.New("@reboot is not supported because hosts do not boot at the same time: use coordctl once without a schedule")
	case len(fields) == 5:
		fields = slices.Insert(fields, 0, "0")
	case len(fields) != 6:
		return nil, errors.New("not a schedule: use five fields such as '30 3 * * *', a unit such as hour or day, or an interval such as 10m")
	}
	s.text = strings.Join(fields, " ") + " " + zone.String()
	var err error
	if s.fields, err = parseFields(fields); err != nil {
		return nil, err
	}
	if _, ok := firstMatch(s.fields, 0); !ok {
		return nil, errors.New("this date never occurs")
	}
	return s, nil
}

// expand returns the crontab fields for a unit or shorthand. Any other spec is returned unchanged.
func expand(spec string) string {
	switch spec {
	case "second":
		return "* * * * * *"
	case "minute":
		return "* * * * *"
	case "hour", "@hourly":
		return "0 * * * *"
	case "day", "@daily", "@midnight":
		return "0 0 * * *"
	case "week":
		return "0 0 * * mon"
	case "@weekly":
		return "0 0 * * sun"
	case "month", "@monthly":
		return "0 0 1 * *"
	case "year", "@yearly", "@annually":
		return "0 0 1 1 *"
	}
	return spec
}

// fieldSyntax is stricter than the library, which treats "," as matching no value and "*-5" as matching
// all values.
var fieldSyntax = regexp.MustCompile(`^((\*|\?|\w+(-\w+)?)(/\d{1,2})?,)+$`)

// parseFields parses six fields. It first validates each field separately, so that an error can name the
// field.
func parseFields(fields []string) (*cron.SpecSchedule, error) {
	const dayOfMonth, dayOfWeek = 3, 5
	texts := slices.Clone(fields)
	texts[dayOfWeek] = sundayAsZero(texts[dayOfWeek])
	var all cron.ParseOption
	for i, f := range []struct {
		option       cron.ParseOption
		name, values string
	}{
		{cron.Second, "second", "0-59"},
		{cron.Minute, "minute", "0-59"},
		{cron.Hour, "hour", "0-23"},
		{cron.Dom, "day of the month", "1-31"},
		{cron.Month, "month", "1-12 or jan-dec"},
		{cron.Dow, "day of the week", "0-7 or sun-sat"},
	} {
		if strings.Contains(fields[i], "?") && i != dayOfMonth && i != dayOfWeek {
			return nil, fmt.Errorf("the %s is %q, but ? is only allowed in the day fields; a six-field schedule starts with seconds, "+
				"so to convert an AWS schedule, omit the trailing year and use names for the days of the week", f.name, fields[i])
		}
		if _, err := cron.NewParser(f.option).Parse(texts[i]); err != nil || !fieldSyntax.MatchString(fields[i]+",") {
			return nil, fmt.Errorf("the %s is %q: use *, or values, ascending ranges and steps within %s", f.name, fields[i], f.values)
		}
		all |= f.option
	}
	parsed, err := cron.NewParser(all).Parse(strings.Join(texts, " "))
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, fmt.Errorf("parse fields: %w", err)
	}
	spec.Location = time.UTC
	// In a crontab, if either day field begins with a star, a day must match both fields. The library records
	// a star in the highest bit, but its rule differs: it also counts a star later in a list, and ignores a
	// star that is followed by a step. Recompute the bit.
	const star = 1 << 63
	spec.Dom, spec.Dow = spec.Dom&^star, spec.Dow&^star
	if strings.ContainsAny(fields[dayOfMonth][:1]+fields[dayOfWeek][:1], "*?") {
		spec.Dom |= star
	}
	return spec, nil
}

// untilSunday matches a range of days that ends on Sunday, and captures its first day and its step.
var untilSunday = regexp.MustCompile(`^(\w+)-(?:0?7|sun)(?:/([1-9]\d?))?$`)

// sundayAsZero rewrites a day-of-week field for the library, which does not accept 7 for Sunday.
func sundayAsZero(field string) string {
	items := strings.Split(field, ",")
	for i, item := range items {
		if item == "7" || item == "07" {
			items[i] = "0"
		}
		m := untilSunday.FindStringSubmatch(item)
		if m == nil {
			continue
		}
		first, err := strconv.Atoi(m[1])
		if err != nil {
			first = slices.Index([]string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, m[1])
		}
		if first < 0 || first > 7 || first == 0 && strings.Contains(item, "-sun") {
			continue
		}
		step, _ := strconv.Atoi(m[2]) // 0 if there is none
		var days []string
		for day := first; day <= 7; day += max(step, 1) {
			days = append(days, strconv.Itoa(day%7))
		}
		items[i] = strings.Join(days, ",")
	}
	return strings.Join(items, ",")
}
