package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// Flags accept what humanize.Duration prints, except for days with hours.
func TestFormatDurationParses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := time.Duration(rapid.Int64Range(0, int64(24*time.Hour)-1).Draw(t, "d"))
		got, err := parseDuration(humanize.Duration(d))
		if err != nil || got > d {
			t.Fatalf("%v is formatted as %s, which parses as %v, %v", d, humanize.Duration(d), got, err)
		}
	})
}

func TestParseDuration(t *testing.T) {
	for _, c := range []struct {
		in   string
		want time.Duration
		ok   bool
	}{
		{"0", 0, true},
		{"3", 3 * time.Second, true},
		{"0.5", 500 * time.Millisecond, true},
		{"1e2", 100 * time.Second, true},
		{"90s", 90 * time.Second, true},
		{"1m30s", 90 * time.Second, true},
		{"30d", 30 * 24 * time.Hour, true},
		{"d", 0, false},
		{"1.5d", 0, false},
		{"70000d", 0, false},
		{"", 0, false},
		{"soon", 0, false},
		{"-1", 0, false},
		{"-1s", 0, false},
		{"NaN", 0, false},
		{"Inf", 0, false},
		{"1e300", 0, false},
		{"9999999999999h", 0, false},
	} {
		got, err := parseDuration(c.in)
		if got != c.want || (err == nil) != c.ok {
			t.Errorf("parseDuration(%q) = %v, %v", c.in, got, err)
		}
	}
}

// A later page is at least as wide as the one before, although the table does not keep earlier rows.
func TestPagedTable(t *testing.T) {
	var b bytes.Buffer
	c := &pagedTable{w: &b}
	c.row("NAME", "HOLDER", "HELD")
	c.row("größer", "a", "1s")
	_ = c.flush()
	c.row("x", "somebody", "2s")
	_ = c.flush()
	c.row("NAME", "EMPTY", "HELD")
	c.row("x", "-", "1s")
	c.dropEmpty()
	_ = c.flush()
	want := `NAME     HOLDER   HELD
größer   a        1s
x        somebody   2s
NAME     HELD
x        1s
`
	if d := cmp.Diff(want, b.String()); d != "" {
		t.Error(d)
	}
}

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
			return status.Error(codes.Internal, hostile)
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
	if len(cell) != maxNameWidth || !strings.HasPrefix(cell, "aaa") || !strings.HasSuffix(cell, "zzz") {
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
	(&describer{app: &app{}}).writeObject(&b, d)
	if !strings.Contains(b.String(), "delegated") {
		t.Errorf("the table does not say that the lock is delegated:\n%s", b.String())
	}
	if got, err := json.Marshal(newDescriptionJSON(d, nil)); err != nil || !strings.Contains(string(got), `"delegated":true`) {
		t.Errorf("the JSON does not say that the lock is delegated: %s, %v", got, err)
	}
}
