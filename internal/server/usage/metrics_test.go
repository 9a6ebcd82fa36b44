package usage

import (
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core/quota"
)

// A client with a small quota comes before larger ones, and most clients are left out.
func TestQuotaMetricsNameTheFullestClients(t *testing.T) {
	l := quota.NewLedger()
	l.AddReserve()
	for i := range int64(100) {
		l.Add(quota.Principal(fmt.Sprint(i)), quota.Maps, i)
	}
	l.SetQuota(quota.Principal("8"), quota.Quota{Limits: quota.Amounts{quota.Maps: 10}})
	var got []string
	for _, q := range QuotaMetrics(l) {
		if q.Used > 0 || q.Client != "cluster" {
			got = append(got, fmt.Sprint(q))
		}
	}
	want := []string{
		"{cluster maps 4950 200000}", "{principal 8 maps 8 10}", "{principal 99 maps 99 100000}",
		"{principal 98 maps 98 100000}", "{principal 97 maps 97 100000}", "{principal 96 maps 96 100000}",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestQueueMetricsNameTheWorstChannels(t *testing.T) {
	var queues []channel.Queue
	for i := range 100 {
		queues = append(queues, channel.Queue{Name: fmt.Sprint(i), Capacity: 100, Ready: 10})
	}
	queues = append(queues,
		channel.Queue{Name: "full", Capacity: 2, Ready: 2, OldestReady: 99_000}, // in the future
		channel.Queue{Name: "large", Capacity: 100, Running: 1, Size: 1 << 30, SizeLimit: 2 << 30},
		channel.Queue{Name: "old", Capacity: 100, Ready: 1, OldestReady: 1000, Stalled: 31_000},
		channel.Queue{Name: "dead", Capacity: 100, Ready: 3, DeadLetters: 2, SetAside: 1})
	const want = "{1008 3 [{0 10 0.1 0 0 0s 0s} {1 10 0.1 0 0 0s 0s} {2 10 0.1 0 0 0s 0s} {3 10 0.1 0 0 0s 0s} {4 10 0.1 0 0 0s 0s} " +
		"{full 2 1 0 0 0s 0s} {large 1 0.5 0 1 0s 0s} {old 1 0.01 0 0 1m0s 30s} {dead 4 0.04 3 0 0s 0s}]}"
	if got := fmt.Sprint(*queueMetrics(slices.Values(queues), time.Unix(61, 0))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The metrics are collected once a second for five minutes of virtual time.
func TestQueueMetricsAreReadRarely(t *testing.T) {
	for takes, want := range map[time.Duration]int{0: 20, time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			var cache QueueCache
			reads := 0
			for start := time.Now(); time.Since(start) < 5*time.Minute; time.Sleep(time.Second) {
				cache.Metrics(func() iter.Seq[channel.Queue] {
					reads++
					return func(func(channel.Queue) bool) { time.Sleep(takes) }
				})
			}
			if reads != want {
				t.Errorf("%d reads that take %v, want %d", reads, takes, want)
			}
		})
	}
}
