package monitoring

import (
	"regexp"
	"strings"
	"testing"
)

// An alert is a rule in coordd.rules.yml.
type alert struct{ name, text string }

func readAlerts(t *testing.T) (alerts []alert) {
	t.Helper()
	for _, text := range strings.Split(read(t, data+"coordd.rules.yml"), "- alert: ")[1:] {
		name, _, _ := strings.Cut(text, "\n")
		alerts = append(alerts, alert{name, text})
	}
	if len(alerts) < 10 {
		t.Fatalf("only %d alerts were found", len(alerts))
	}
	return alerts
}

// promtool accepts the rules, and its tests of them pass.
func TestRules(t *testing.T) {
	promtool(t, "", "check", "rules", "coordd.rules.yml")
	promtool(t, "", "test", "rules", "coordd.rules.test.yml")
}

// faultsOf returns what an alert lacks: a part of the rule, a test in which it fires and another node
// or cluster is just below its condition, a test in which it does not fire, or a section in the manual.
func (a alert) faultsOf(tests, manual string) (faults []string) {
	need := func(ok bool, what string) {
		if !ok {
			faults = append(faults, what)
		}
	}
	for _, field := range []string{"for: ", "severity: ", "summary: ", "description: "} {
		need(strings.Contains(a.text, " "+field) || strings.Contains(a.text, "{"+field), "no "+field)
	}
	need(strings.Contains(a.text, "runbook: docs/monitoring.md#"+strings.ToLower(a.name)+"\n"), "no runbook")
	need(strings.Contains(manual, "\n### "+a.name+"\n"), "no section in docs/monitoring.md")
	_, test, _ := strings.Cut(tests, "\n  - name: "+a.name+"\n")
	test, _, _ = strings.Cut(test, "\n  - name: ")
	fires := regexp.MustCompile(`- alertname: ` + a.name + `\n +eval_time: \w+\n +exp_alerts:\n +- exp_labels`)
	need(fires.MatchString(test), "no test in which it fires")
	need(regexp.MustCompile(`alertname: `+a.name+`, eval_time: \w+, exp_alerts: \[\]`).MatchString(test), "no test before it fires")
	series, _, _ := strings.Cut(test, "alert_rule_test:")
	need(strings.Contains(series, `="below`), `no node or cluster "below" in its test`)
	return faults
}

func TestEveryAlertIsTestedAndExplained(t *testing.T) {
	tests, manual := read(t, data+"coordd.rules.test.yml"), read(t, "../../docs/monitoring.md")
	for _, a := range readAlerts(t) {
		for _, fault := range a.faultsOf(tests, manual) {
			t.Errorf("%s has %s", a.name, fault)
		}
	}
	if faults := (alert{"Unknown", "Unknown\n"}).faultsOf(tests, manual); len(faults) != 9 {
		t.Errorf("a rule without anything has only the faults %q", faults)
	}
}
