package figure

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
)

func tickTexts(ticks []tick) string {
	var texts []string
	for _, t := range ticks {
		texts = append(texts, t.Text)
	}
	return strings.Join(texts, ", ")
}

func TestValueAxis(t *testing.T) {
	for _, c := range []struct {
		unit    unit
		highest float64
		want    string
	}{
		{callsUnit(), 0, "0, 1, 2"},
		{callsUnit(), 3, "0, 1, 2, 3"},
		{callsUnit(), 172, "0, 50, 100, 150, 200"},
		{callsUnit(), 10_000, "0, 5k, 10k"},
		{callsUnit(), 1_200_000, "0, 500k, 1M, 1.5M"},
		{rateUnit(), 0, "0, 0.5/s, 1/s"},
		{rateUnit(), 1.0 / 30, "0, 0.01/s, 0.02/s, 0.03/s, 0.04/s"},
		{rateUnit(), 1970, "0, 500/s, 1k/s, 1.5k/s, 2k/s"},
		{durationUnit(), 0, "0, 1ms, 2ms"},
		{durationUnit(), float64(1300 * time.Millisecond), "0, 500ms, 1s, 1.5s"},
		{durationUnit(), float64(100 * time.Second), "0, 30s, 1m, 1m30s, 2m"},
		{durationUnit(), float64(50 * time.Hour), "0, 1d, 2d, 3d"},
	} {
		if ticks, top := c.unit.axis(c.highest); tickTexts(ticks) != c.want || top < c.highest {
			t.Errorf("up to %v: %s with top %v, want %s", c.highest, tickTexts(ticks), top, c.want)
		}
	}
}

func TestTimeAxisOfChart(t *testing.T) {
	for intervals, want := range map[int]string{
		1: "3m ago, 2m ago, 1m ago, now", 25: "15m ago, 10m ago, 5m ago, now", 121: "1h ago, 40m ago, 20m ago, now",
	} {
		c := newChart("", "", rateUnit(), activityPeriods(activity(intervals, 1)), measure{value: period.grantRate})
		if got := tickTexts(c.Times); got != want {
			t.Errorf("%d intervals: %s, want %s", intervals, got, want)
		}
	}
}

func TestActivityNumbers(t *testing.T) {
	interval := func(start, covered time.Duration, grants int64, mean time.Duration) *coordv1.Activity {
		return &coordv1.Activity{
			Start: timestamppb.New(sampleNow.Add(start * time.Second)), Covered: durationpb.New(covered * time.Second),
			Grants: grants, Commits: 100 * grants, Waiting: grants / 10, MeanWait: durationpb.New(mean), LongestWait: durationpb.New(2 * mean),
		}
	}
	r := &coordv1.GetActivityResponse{Intervals: []*coordv1.Activity{
		interval(-60, 30, 900, time.Second), interval(-30, 30, 300, 5*time.Second), interval(0, 30, 0, 0),
		interval(30, 1, 62, time.Microsecond), // too short for a rate of its own
	}}
	contains(t, drawn(t)(Activity(r)), "Latest <strong>2/s</strong>, highest <strong>30/s</strong>",
		"Mean: latest <strong>&lt;1ms</strong>, highest <strong>5s</strong>")
	want := []activityRow{{"12:00", "6", "<1ms", "<1ms", "2", "200"}, {"11:59", "90", "2s", "10s", "20", "2,000"}}
	if diff := cmp.Diff(want, activityRows(activityPeriods(r))); diff != "" {
		t.Error(diff)
	}
}
