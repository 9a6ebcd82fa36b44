package display

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestContentsAndSummary(t *testing.T) {
	for _, c := range []struct{ object, contents, summary string }{
		{"kind: KIND_LOCK holders: 1", "-", ""},
		{"kind: KIND_MAP held: 2 stored: true", "2 entries", "2 entries"},
		{"kind: KIND_SEMAPHORE held: 3 limit: 4", "-", "3 of 4 permits held"},
		{"kind: KIND_CHAN held: 7 limit: 100 delayed: 1 stored: true", "7/100, 1 delayed", "7/100, 1 delayed"},
		{"kind: KIND_CHAN limit: 1 stored: true state: OBJECT_STATE_CHANNEL_CLOSED", "0/1 closed", "0/1 closed"},
		{"kind: KIND_CHAN waiting: 1", "0/0", "does not exist yet"},
		{"kind: KIND_WAIT_GROUP held: 3", "3", "count 3"},
		{"kind: KIND_WAIT_GROUP state: OBJECT_STATE_GROUP_CUT", "0 cut short", "cut short, count 0"},
		{"kind: KIND_ONCE state: OBJECT_STATE_ONCE_DONE", "done", "done"},
	} {
		o := new(coordv1.ObjectSummary)
		if err := prototext.Unmarshal([]byte(c.object), o); err != nil {
			t.Fatal(err)
		}
		if contents, summary := Contents(o), Summary(o); contents != c.contents || summary != c.summary {
			t.Errorf("%s: got %q and %q, want %q and %q", c.object, contents, summary, c.contents, c.summary)
		}
	}
}

func TestHolders(t *testing.T) {
	for n, want := range map[int64]string{1: "1 holder", 99: "99 holders", MaxHolders: "100 or more holders"} {
		if got := Holders(n); got != want {
			t.Errorf("Holders(%d) returned %q, want %q", n, got, want)
		}
	}
}
