package inspect

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// A list of several pages is complete and in order, as a table and as JSON.
func TestGetPages(t *testing.T) {
	node := &fakeNode{}
	var want []string
	for n := range 2*pageSize + 3 {
		want = append(want, fmt.Sprintf("orders/%04d", n))
		node.objects = append(node.objects, lockOf(want[n]))
	}
	node.objects = append(node.objects, lockOf("other"))
	code, out, errs := node.run(t, "get", "locks", "orders/*")
	var got []string
	for line := range strings.Lines(out) {
		got = append(got, strings.Fields(line)[0])
	}
	if d := cmp.Diff(append([]string{"NAME"}, want...), got); d != "" || code != 0 || errs != "" {
		t.Errorf("%sexit code %d: %s", d, code, errs)
	}
	if len(node.calls) != 3 {
		t.Errorf("the calls are %v, want 3 pages", node.calls)
	}
	_, out, _ = node.run(t, "get", "locks", "orders/*", "-o", "json")
	var list struct {
		Objects []objectJSON
		Index   string
	}
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		t.Fatal(err)
	}
	got = nil
	for _, o := range list.Objects {
		got = append(got, o.Name)
	}
	if d := cmp.Diff(want, got); d != "" || list.Index != "7" {
		t.Errorf("%sthe index is %s", d, list.Index)
	}
	code, out, _ = node.run(t, "get", "semaphores", "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || code != 0 || len(list.Objects) != 0 {
		t.Errorf("an empty list: exit code %d, %v: %s", code, err, out)
	}
}

// If there is no object with a name, similar names are suggested. An object whose name only begins like
// that is not shown.
func TestGetSuggestsSimilarNames(t *testing.T) {
	node := &fakeNode{objects: []*coordv1.ObjectSummary{lockOf("deploy-a"), lockOf("deploz"), lockOf("nightly")}}
	code, out, errs := node.run(t, "get", "lock", "deploy")
	if code != app.ExitNotFound || out != "" ||
		errs != "coordctl: get lock deploy: nobody holds it or is waiting for it; did you mean deploy-a or deploz?\n" {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
	code, out, errs = node.run(t, "get", "locks,elections", "zzz", "-o", "json")
	var fail struct{ Why, Next string }
	if err := json.Unmarshal([]byte(errs), &fail); err != nil || code != app.ExitNotFound || out != "" || fail.Next != "see coordctl get all" {
		t.Errorf("exit code %d: %v: %s", code, err, errs)
	}
	if code, out, errs = node.run(t, "get", "lock", "deploz"); code != 0 || errs != "" || !strings.Contains(out, "\ndeploz ") {
		t.Errorf("with a name that exists: exit code %d: %s%s", code, out, errs)
	}
}

// The number of calls does not depend on the number of waiters.
func TestCallsDoNotGrowWithWaiters(t *testing.T) {
	total := regexp.MustCompile(`100 (clients are )?waiting`)
	for _, c := range []struct {
		args []string
		want []string
	}{
		{[]string{"describe", "lock", "deploy"}, []string{"describe", "history"}},
		{[]string{"describe", "lock", "deploy", "--stale"}, []string{"describe"}},
		{[]string{"explain", "lock", "deploy"}, []string{"explain"}},
	} {
		node := &fakeNode{explain: busyLock(100)}
		code, out, errs := node.run(t, c.args...)
		if code != 0 || !slices.Equal(node.calls, c.want) || !total.MatchString(out) {
			t.Errorf("%v: exit code %d, the calls are %v, want %v\n%s%s", c.args, code, node.calls, c.want, out, errs)
		}
	}
}
