package run

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

// elect --observe prints text for people and JSON for programs.
func TestObserveOutput(t *testing.T) {
	who := client.Holder{
		Session: "000000000000002a", Name: "billing", Note: "n",
		Metadata: map[string]string{"host": "host-a", "pid": "812"},
	}
	led := client.Leader{Value: "10.0.0.7:80", Term: 7, Who: who}
	evil := client.Leader{Value: "\x1b[2J", Term: 8, Who: client.Holder{Session: "000000000000002b", Name: "a\nb"}, Missed: 3}
	vacant := led
	vacant.Vacant = true
	for _, c := range []struct {
		l           client.Leader
		table, json string
	}{
		{
			led, "leader 7 10.0.0.7:80 host-a pid 812 (n)",
			`{"state":"leader","term":"7","value":"10.0.0.7:80","session":"000000000000002a","name":"billing","note":"n","metadata":{"host":"host-a","pid":"812"},"missed":0}`,
		},
		{
			vacant, "vacant 7 10.0.0.7:80 host-a pid 812 (n)",
			`{"state":"vacant","term":"7","value":"10.0.0.7:80","session":"000000000000002a","name":"billing","note":"n","metadata":{"host":"host-a","pid":"812"},"missed":0}`,
		},
		{
			evil, `leader 8 "\x1b[2J" session 000000000000002b (a` + "\uFFFD" + `b)`,
			`{"state":"leader","term":"8","value":"\u001b[2J","session":"000000000000002b","name":"a\nb","missed":3}`,
		},
		{client.Leader{Vacant: true}, "vacant", `{"state":"vacant","term":"0","value":"","missed":0}`},
	} {
		o := &observer{App: &app.App{}}
		if d := cmp.Diff(c.table, o.leaderText(c.l)); d != "" {
			t.Error(d)
		}
		o.Output = "json"
		if d := cmp.Diff(c.json, o.leaderText(c.l)); d != "" {
			t.Error(d)
		}
	}
}

// The user sees only the log messages that say whether the cluster can be reached.
func TestReachabilityLog(t *testing.T) {
	var stderr bytes.Buffer
	log := slog.New(reachabilityLog{&observer{App: &app.App{Stderr: &stderr}, verb: "elect", name: "cron"}}).With("election", "cron").WithGroup("g")
	log.Warn("session lost", "reason", "lease expired")
	log.Debug("observer at ease")
	log.Warn("any text", "connected", false)
	if got := stderr.String(); got != "coordctl: elect cron: the cluster is unreachable\n" {
		t.Errorf("stderr is %q", got)
	}
}
