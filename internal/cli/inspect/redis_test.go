package inspect

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// One Redis client that polls has its turn, and another one waits behind it. The script
// redis.txtar of cmd/coordctl has keys.
func TestPlacesOfRedisClients(t *testing.T) {
	r := busyLock(1)
	d := r.GetDescription()
	for i, p := range []*coordv1.Party{d.GetHolders()[0], d.GetWaiters()[0]} {
		address := fmt.Sprintf("10.0.0.%d:4711", i+1)
		p.Redis, p.Polling, p.For, p.Renewed, p.Ttl = true, true, seconds(0), seconds(0), seconds(1-i)
		p.Who = &coordv1.Who{Name: "redis client " + address, Metadata: map[string]string{"address": address, "node": "n2"}}
	}
	r.HoldTimes = &coordv1.HoldTimes{Count: 1, Median: seconds(5), P90: seconds(5), Longest: seconds(5)}
	a := &app.App{}
	x := (&explainer{App: a}).explain(r, nil, nil)
	shown := strings.Join(x.Sentences, "\n") + "\n" + (&describer{App: a}).tables(d, nil, nil)
	for _, line := range []string{
		`Lock deploy is reserved for Redis client 10.0.0.1:4711, since .*`,
		`The client is polling and will acquire the lock on its next attempt. It loses its turn unless it retries within 1s \(session 0+1, through node n2\).`,
		`1 client is waiting: Redis client 10.0.0.2:4711, which has waited 0s.`,
		`That client is polling. It keeps its place in the queue as long as it retries at least once per second. When .*`,
		`Wait: the lock will be acquired or passed to the next waiter within a second.`,
		`lock deploy: reserved for a polling Redis client.*`,
		`Redis client 10.0.0.1:4711 +0s +17 +reserved +1s +0+1`,
		`1 +Redis client 10.0.0.2:4711 +0s +polling +0+2`,
	} {
		if !regexp.MustCompile(`(?m)^` + line + `$`).MatchString(shown) {
			t.Errorf("no line matches %q in:\n%s", line, shown)
		}
	}
	if x.Command != "" || strings.Contains(strings.ToLower(shown), "renew") {
		t.Errorf("a place needs neither a revocation (%q) nor renewals:\n%s", x.Command, shown)
	}
	if w := x.Object.Waiters[0]; !w.Redis || !w.Polling || w.TTL != "" || w.Left != "" {
		t.Errorf("the waiter in JSON is %+v, want a Redis client that polls and has no lease", w)
	}
}
