package run

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// pickTick returns the name that once --every gives to the job "{tick}" at the given time.
func pickTick(t *testing.T, every, env string, now time.Time, flags ...string) (string, error) {
	t.Helper()
	cmd := new(cobra.Command)
	f := onceFlags{Flags: &Flags{app: &app.App{Environ: []string{env}}}}
	f.register(cmd)
	testenv.Must(t, cmd.ParseFlags(append(flags, "--every", every)))
	job := &onceJob{name: tickPlaceholder}
	err := f.applySchedule(cmd, new(Options), job, now)
	return job.name, err
}

func TestOnceNeedsZoneIfTicksDiffer(t *testing.T) {
	for _, c := range []struct {
		host, env, every string
		refused          bool
	}{
		{"UTC", "", "day", false},
		{"Atlantic/Reykjavik", "", "day", false},
		{"Asia/Tokyo", "", "day", true},
		{"America/New_York", "", "0 9,18 * * *", true},
		{"Europe/London", "", "day", true}, // differs only in summer
		{"Asia/Tokyo", "", "hour", false},
		{"America/New_York", "", "*/5 * * * *", false},
		{"Asia/Tokyo", "", "0 */3 * * *", false},
		{"Asia/Tokyo", "", "0 */2 * * *", true},
		{"Asia/Tokyo", "", "* * * * mon-fri", true},
		{"Asia/Tokyo", "", "* * 1 * *", true},
		{"Asia/Tokyo", "", "* * * jan *", true},
		{"Asia/Tokyo", "", "24h", false},
		{"Asia/Kolkata", "", "hour", true},
		{"Asia/Kolkata", "", "*/10 * * * *", false},
		{"Asia/Tokyo", "CRON_TZ=UTC", "day", false},
		{"UTC", "CRON_TZ=Asia/Tokyo", "day", true},
		{"UTC", "TZ=Asia/Tokyo", "day", true},
		{"UTC", "TZ=:/etc/localtime", "day", false},
		{"UTC", "TZ=UTC0", "day", false},
		{"UTC", "TZ=JST-9", "day", true},
		{"UTC", "TZ=JST-9", "minute", false},
	} {
		host, err := time.LoadLocation(c.host)
		testenv.Must(t, err)
		for _, month := range []time.Month{time.January, time.July} {
			now := time.Date(2026, month, 15, 0, 0, 0, 0, host)
			if _, err := pickTick(t, c.every, c.env, now); (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "--tz") {
				t.Errorf("%+v in %v: %v", c, month, err)
			}
			if _, err := pickTick(t, c.every, c.env, now, "--tz", "UTC"); err != nil {
				t.Errorf("%+v with --tz: %v", c, err)
			}
		}
	}
}

func TestToleranceOfEarlyStart(t *testing.T) {
	due := time.Date(2026, 1, 15, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		every     string
		flags     []string
		tolerance time.Duration
	}{
		{"20s", nil, 5 * time.Second},
		{"2m", nil, 12 * time.Second},
		{"@daily", nil, 30 * time.Second},
		{"@daily", []string{"--tolerance", "0"}, 0},
		{"@daily", []string{"--tolerance", "5m"}, 5 * time.Minute},
	} {
		for early, want := range map[time.Duration]bool{c.tolerance: true, c.tolerance + time.Second: false} {
			if tick, err := pickTick(t, c.every, "", due.Add(-early), c.flags...); err != nil || (tick == due.Format(time.RFC3339)) != want {
				t.Errorf("%+v, %v early: the tick is %s, error %v", c, early, tick, err)
			}
		}
	}
}
