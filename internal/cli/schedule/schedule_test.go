package schedule

import (
	"strings"
	"testing"
	"time"
)

func at(t *testing.T, text string) time.Time {
	t.Helper()
	v, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func parse(t *testing.T, spec, zoneName string) *Schedule {
	t.Helper()
	zone, err := Zone(zoneName)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Parse(spec, zone)
	if d, derr := time.ParseDuration(spec); derr == nil {
		s, err = Every(d)
	}
	if err != nil {
		t.Fatalf("%s: %v", spec, err)
	}
	return s
}

func TestTicks(t *testing.T) {
	const berlin = "Europe/Berlin"
	for _, c := range []struct{ name, spec, zone, after, want string }{
		{"seconds", "*/20 * * * * *", "UTC", "2027-01-01T00:00:20.5Z", "2027-01-01T00:00:40Z 2027-01-01T00:01:00Z"},
		{"interval", "7m", "UTC", "1969-12-31T23:58:11Z", "1970-01-01T00:00:00Z 1970-01-01T00:07:00Z"},
		{"week", "week", berlin, "2027-01-01T00:00:00Z", "2027-01-04 2027-01-11"},
		{"shorthand", "@weekly", "UTC", "2027-01-01T00:00:00Z", "2027-01-03T00:00:00Z"},
		{"skipped time", "30 2 * * *", berlin, "2027-03-27T12:00:00Z", "2027-03-28T03:00:00+02:00 2027-03-29T02:30:00+02:00"},
		{"skipped times merge", "0,30 2,3 * * *", berlin, "2027-03-27T12:00:00Z", "2027-03-28T03:00:00+02:00 2027-03-28T03:30:00+02:00"},
		{"repeated time", "30 2 * * *", berlin, "2027-10-30T12:00:00Z", "2027-10-31T02:30:00+02:00 2027-11-01T02:30:00+01:00"},
		{"within a repeated hour", "30 2 * * *", berlin, "2027-10-31T02:10:00+01:00", "2027-11-01T02:30:00+01:00"},
		{"hourly in spring", "30 * * * *", berlin, "2027-03-28T01:00:00+01:00", "2027-03-28T01:30:00+01:00 2027-03-28T03:30:00+02:00"},
		{"hourly in autumn", "30 * * * *", berlin, "2027-10-31T02:00:00+02:00", "2027-10-31T02:30:00+02:00 2027-10-31T02:30:00+01:00"},
		{"skipped midnight", "day", "America/Sao_Paulo", "2018-11-03T12:00:00Z", "2018-11-04 2018-11-05"},
		{"repeated midnight", "day", "America/Havana", "2023-11-04T12:00:00Z", "2023-11-05 2023-11-06"},
		{"skipped day", "day", "Pacific/Apia", "2011-12-28T12:00:00-10:00", "2011-12-29 2011-12-31 2012-01-01"},
		{"half an hour", "15 2 * * *", "Australia/Lord_Howe", "2023-09-30T00:00:00Z", "2023-10-01T02:30:00+11:00 2023-10-02T02:15:00+11:00"},
		{"end of a leap year", "day", berlin, "2040-12-30T12:00:00Z", "2040-12-31 2041-01-01 2041-01-02"},
		{"eight years", "0 0 29 2 *", "UTC", "2096-01-01T00:00:00Z", "2096-02-29T00:00:00Z 2104-02-29T00:00:00Z"},
		{"either day", "0 0 2 * mon", "UTC", "2027-01-01T00:00:00Z", "2027-01-02T00:00:00Z 2027-01-04T00:00:00Z"},
		{"both days", "0 0 */2 * mon", "UTC", "2027-01-01T00:00:00Z", "2027-01-11T00:00:00Z 2027-01-25T00:00:00Z"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, now := parse(t, c.spec, c.zone), at(t, c.after)
			for want := range strings.FieldsSeq(c.want) {
				checkNeighbours(t, s, now)
				if now = s.Next(now); s.Format(now) != want {
					t.Fatalf("the tick is %s, want %s", s.Format(now), want)
				}
			}
		})
	}
}

// checkNeighbours checks that a host finds the same ticks around now from wherever it looks.
func checkNeighbours(t *testing.T, s *Schedule, now time.Time) {
	t.Helper()
	last, next := s.Last(now), s.Next(now)
	if last.After(now) || !next.After(now) || s.Format(last) == s.Format(next) ||
		!s.Next(last).Equal(next) || !s.Last(next).Equal(next) || !s.Last(next.Add(-1)).Equal(last) {
		t.Fatalf("%v and %v are not the ticks around %v", last, next, now)
	}
}

func TestSunday(t *testing.T) {
	for days, want := range map[string]string{
		"0": "Su", "7": "Su", "SUN": "Su", "sun-sun": "Su", "7-7": "Su", "1,7": "MoSu", "5-7": "FrSaSu", "sat-sun": "SaSu",
		"1-7/2": "MoWeFrSu", "2-7/2": "TuThSa", "0-7": "MoTuWeThFrSaSu", "*/7": "Su",
	} {
		s, got := parse(t, "0 0 * * "+days, "UTC"), ""
		for tick := s.Next(at(t, "2027-01-03T00:00:00Z")); tick.Day() <= 10; tick = s.Next(tick) {
			got += tick.Weekday().String()[:2]
		}
		if got != want {
			t.Errorf("%s means %s, want %s", days, got, want)
		}
	}
}

func TestCurrent(t *testing.T) {
	for _, c := range []struct{ spec, now, want string }{
		{"day", "2027-01-05T00:00:00Z", "2027-01-05"},
		{"day", "2027-01-05T03:00:00Z", "2027-01-05"},
		{"day", "2027-01-05T23:59:54Z", "2027-01-05"},
		{"day", "2027-01-05T23:59:55Z", "2027-01-06"},
		{"59 23 * * *", "2027-01-06T00:20:00Z", "2027-01-05T23:59:00Z"},
		{"4s", "2027-01-05T00:00:01Z", "2027-01-05T00:00:00Z"},
		{"4s", "2027-01-05T00:00:03Z", "2027-01-05T00:00:04Z"},
	} {
		s := parse(t, c.spec, "UTC")
		if got := s.Format(s.Current(at(t, c.now), 5*time.Second)); got != c.want {
			t.Errorf("%s at %s: the tick is %s, want %s", c.spec, c.now, got, c.want)
		}
	}
}

func TestLongestGap(t *testing.T) {
	for spec, hours := range map[string]int{"hour": 1, "day": 25, "0 3 * * 1-5": 73, "month": 31*24 + 1, "year": 366 * 24} {
		s := parse(t, spec, "Europe/Berlin")
		if got := s.LongestGap(s.Last(at(t, "2027-02-02T12:00:00Z"))); got != time.Duration(hours)*time.Hour {
			t.Errorf("%s: the longest gap is %v, want %dh", spec, got, hours)
		}
	}
}

func TestErrors(t *testing.T) {
	for spec, want := range map[string]string{
		"": "not a schedule", "* * * *": "not a schedule", "@often": "not a schedule", "@reboot": "coordctl once",
		"TZ=UTC": "--tz", "CRON_TZ=UTC 0 0 * * *": "--tz", "0 0 30 2 *": "never occurs",
		", * * * * *": "the second", "60 * * * *": "the minute", "*/0 * * * *": "the minute", "*-5 * * * *": "the minute",
		"0 22-2 * * *": "the hour", "0 0 L * *": "day of the month", "0 0 * 13 *": "the month",
		"0 0 * * 8": "day of the week", "0 0 * * 9-7": "day of the week", "0 0 * * 1-7/0": "day of the week",
	} {
		if _, err := Parse(spec, time.UTC); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, want one with %q", spec, err, want)
		}
	}
	for _, d := range []time.Duration{0, -time.Second, 1500 * time.Millisecond, 367 * 24 * time.Hour} {
		if _, err := Every(d); err == nil {
			t.Errorf("Every accepts %v", d)
		}
	}
	for _, name := range []string{"", "Local", "localtime", "Berlin"} {
		if _, err := Zone(name); err == nil {
			t.Errorf("Zone accepts %q", name)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, spec := range []string{"day", "30 2 * * 5-7", "*/7 1,2 * ? jan-oct *", "0 0 29 2 */7"} {
		f.Add(spec, uint32(1_824_944_400)) // daylight saving ends
	}
	zone, err := Zone("Europe/Berlin")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, spec string, now uint32) {
		if s, err := Parse(spec, zone); err == nil {
			checkNeighbours(t, s, time.Unix(int64(now), 0))
		}
	})
}
