package report

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// small returns a run of 20 s in which an operation succeeds every 100 ms, except from 4 s to 5.5 s and
// from 9 s to 11 s.
func small() *Run {
	r := &Run{Seed: 7, Command: "make jepsen SEED=7", End: 20_000 * ms, LostUpdates: 1, Verdicts: []load.Verdict{{Checker: "exclusion", Object: "mutex/a"}}}
	for at := int64(0); at < 20_000; at += 100 {
		if at > 4000 && at < 5500 || at > 9000 && at < 11_000 {
			continue
		}
		r.Operations = append(r.Operations, &history.Op{Object: "mutex/a", Call: at*ms - 4*ms, Return: at * ms, Outcome: history.OK})
	}
	return r
}

func TestProblems(t *testing.T) {
	noRecovery := func(r *Run) { // no operation succeeds after 4 s
		r.Operations = r.Operations[:41]
		r.Faults = []history.Fault{{Kind: "kill", Target: "all", Begin: 3000 * ms, End: 4500 * ms}}
	}
	for name, test := range map[string]struct {
		change func(r *Run)
		want   []string
	}{
		"no problem": {func(*Run) {}, nil},
		"empty run":  {func(r *Run) { r.Operations, r.Verdicts = nil, nil }, []string{"no operation succeeded", "nothing was checked"}},
		"fencing":    {func(r *Run) { r.FenceViolations = 1 }, []string{"fencing: 1 write accepted after a write with a higher token"}},
		"failure":    {func(r *Run) { r.Failures = []string{"n1 ended\npanic: x"} }, []string{"n1 ended"}},
		"violation": {func(r *Run) {
			r.Verdicts[0].Violations = []string{"a and b"}
		}, []string{"exclusion of mutex/a: a and b"}},
		"progress during a fault": {func(r *Run) {
			r.Faults = []history.Fault{{Kind: "cut", Target: "etcd1", Begin: 3000 * ms, ProgressFrom: 8000 * ms}}
		}, nil},
		"too little progress during a fault": {func(r *Run) {
			r.Operations = r.Operations[:41]
			r.Faults = []history.Fault{{Kind: "cut", Target: "etcd1", Begin: 3000 * ms, ProgressFrom: 3600 * ms}}
		}, []string{`progress: 1 operations per second succeeded during "cut" (etcd1), and 10 before the first fault`}},
		"no recovery": {noRecovery, []string{`recovery: no operation succeeded within 5s after the end of "kill" (all)`}},
		"no recovery within a shorter limit": {func(r *Run) {
			noRecovery(r)
			r.RecoveryLimit = 4 * time.Second
		}, []string{`recovery: no operation succeeded within 4s after the end of "kill" (all)`}},
		"another fault within the limit": {func(r *Run) {
			noRecovery(r)
			r.Faults = append(r.Faults, history.Fault{Kind: "cut", Begin: 9000 * ms})
		}, nil},
		"run ended before the limit": {func(r *Run) { noRecovery(r); r.End = 9000 * ms }, nil},
	} {
		r := small()
		test.change(r)
		if diff := cmp.Diff(test.want, r.Problems()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestText(t *testing.T) {
	for _, r := range []*Run{synthetic(42, 2*time.Minute, 60_000), broken(43)} {
		var b bytes.Buffer
		if err := r.WriteText(&b); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		t.Logf("\n%s", text)
		result := "PASSED with seed 42"
		if len(r.Problems()) > 0 {
			result = "FAILED with seed 43: 5 problems"
		}
		for _, want := range []string{result, r.Command, "60,000 in 2 min", "37 late writes refused", "112 updates lost", "exclusion", "partition: halves", "no /dev/fuse"} {
			if !strings.Contains(text, want) {
				t.Errorf("the text does not contain %q", want)
			}
		}
	}
}

func TestJSON(t *testing.T) {
	r := small()
	var b bytes.Buffer
	if err := r.WriteJSON(&b); err != nil {
		t.Fatal(err)
	}
	var got struct {
		Seed    uint64
		Figures Figures
	}
	if err := json.Unmarshal(b.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if got.Seed != 7 || got.Figures.All.OK != len(r.Operations) {
		t.Errorf("the JSON contains %+v", got)
	}
}
