package inspect

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// Strings that clients choose, such as names and notes, cannot move the cursor. JSON has them
// unchanged.
func TestClientStringsCannotControlTerminal(t *testing.T) {
	change := &coordv1.ObjectChange{
		Revision: 1, Type: coordv1.ChangeType_CHANGE_TYPE_GRANTED, Kind: coordv1.Kind_KIND_LOCK, Name: hostile,
		Note: hostile, Value: hostile, Who: &coordv1.Who{Name: hostile},
	}
	for _, args := range [][]string{
		{"get", "locks"}, {"get", "locks", "-o", "wide"}, {"get", "locks", "-w"}, {"get", "locks", hostile + "x"},
		{"describe", "lock", hostile}, {"describe", "lock", hostile, "-o", "wide"}, {"explain", hostile},
	} {
		node := hostileNode()
		node.streams = append(node.streams, func(_ *coordv1.WatchRequest, send func(*coordv1.WatchResponse)) error {
			send(&coordv1.WatchResponse{Changes: []*coordv1.ObjectChange{change}, Revision: 1})
			return status.Error(codes.Unimplemented, hostile)
		})
		_, out, errs := node.run(t, args...)
		for _, line := range strings.SplitAfter(out+errs, "\n") {
			if strings.ContainsAny(line, "\x1b\u202e\r") {
				t.Errorf("%q: %q", args, line)
			}
		}
		if !strings.Contains(out+errs, "evil") {
			t.Errorf("%q does not print the name: %s", args, out)
		}
	}
	_, out, _ := hostileNode().run(t, "describe", "lock", hostile, "-o", "json")
	var d descriptionJSON
	if err := json.Unmarshal([]byte(out), &d); err != nil || d.Name != hostile || d.Holders[0].Note != hostile || d.Holders[0].Token != "1152921504606846976" {
		t.Errorf("%v: %s", err, out)
	}
}

const hostile = "\x1b[2J\u202eevil\r\n"

// hostileNode returns a node on which a client has chosen strings with control characters.
func hostileNode() *fakeNode {
	p := &coordv1.Party{
		SessionId: 42, Who: &coordv1.Who{Name: hostile, Metadata: map[string]string{"host": hostile, "pid": hostile}},
		Note: hostile, Value: hostile, Token: 1 << 60, TraceId: hostile, For: seconds(5), Ttl: seconds(10), Renewed: seconds(1), Count: 1,
	}
	return &fakeNode{
		objects: []*coordv1.ObjectSummary{{Kind: coordv1.Kind_KIND_LOCK, Name: hostile, Holder: p, Holders: 1}},
		explain: &coordv1.ExplainObjectResponse{Description: &coordv1.Description{
			Kind: coordv1.Kind_KIND_LOCK, Name: hostile, Holders: []*coordv1.Party{p}, Waiters: []*coordv1.Party{p}, Waiting: 1,
		}},
		past: []*coordv1.PastHold{{SessionId: 42, Who: p.GetWho(), Note: hostile, Value: hostile, Ended: timestamppb.Now()}},
	}
}

func TestLongNamesAreCutOnlyInTables(t *testing.T) {
	name := strings.Repeat("a", 100) + strings.Repeat("z", 100)
	node := &fakeNode{objects: []*coordv1.ObjectSummary{lockOf(name)}}
	_, out, _ := node.run(t, "get", "locks")
	cell := strings.Fields(out)[4]
	if len(cell) != app.MaxNameWidth || !strings.HasPrefix(cell, "aaa") || !strings.HasSuffix(cell, "zzz") {
		t.Errorf("the table shows %q", cell)
	}
	for _, format := range []string{"wide", "json"} {
		if _, out, _ := node.run(t, "get", "locks", "-o", format); !strings.Contains(out, name) {
			t.Errorf("%s: %s", format, out)
		}
	}
}

func TestDescribeDelegatedLock(t *testing.T) {
	d := busyLock(0).GetDescription()
	d.Holders[0].Delegated = true
	var b bytes.Buffer
	(&describer{App: &app.App{}}).writeObject(&b, d, nil)
	if !strings.Contains(b.String(), "delegated") {
		t.Errorf("the table does not say that the lock is delegated:\n%s", b.String())
	}
	if got, err := json.Marshal(newDescriptionJSON(d, nil, nil)); err != nil || !strings.Contains(string(got), `"delegated":true`) {
		t.Errorf("the JSON does not say that the lock is delegated: %s, %v", got, err)
	}
}
