package run

import (
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/cli/app"
)

func TestWarnsOfHostZone(t *testing.T) {
	for _, c := range []struct {
		host, env string
		warns     bool
	}{
		{"UTC", "", false},
		{"Atlantic/Reykjavik", "", false},
		{"Asia/Tokyo", "", true},
		{"Europe/London", "", true}, // differs only in summer
		{"Asia/Tokyo", "CRON_TZ=UTC", false},
		{"UTC", "TZ=Asia/Tokyo", true},
	} {
		host, err := time.LoadLocation(c.host)
		if err != nil {
			t.Fatal(err)
		}
		var stderr strings.Builder
		warnOfLocalZone(&app.App{Stderr: &stderr, Environ: []string{c.env}}, time.Date(2026, 1, 15, 0, 0, 0, 0, host))
		if strings.Contains(stderr.String(), "--tz") != c.warns {
			t.Errorf("%+v: stderr is %q", c, &stderr)
		}
	}
}
