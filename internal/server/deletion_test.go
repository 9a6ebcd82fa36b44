package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
)

// Objects that appear after the preview stay, wherever their names sort among the previewed ones.
func TestDeletionStaysWithinItsPreview(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"maps":1000`)
		a := n.newStreamClientAs("a", 1)
		create := func(suffix string) {
			for i := range 40 {
				a.wantMap(fmt.Sprint("a/", i, suffix), coordv1.Code_CODE_DONE)
			}
		}
		call := func(token string, removed, left int64) string {
			r, err := n.usageAs("a").DeleteObjects(t.Context(), &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_MAP, Prefix: "a/", PageToken: token})
			if p := r.GetProgress(); err != nil || p.GetRemoved() != removed || p.GetLeft() != left {
				t.Fatalf("got %v, %v; want %d removed and %d left", p, err, removed, left)
			}
			return r.GetProgress().GetNextPageToken()
		}
		create("-old")
		token := call("", 40, 0)
		create("-new")
		call(token, 40, 40)
		call(token, 0, 40)
	})
}

// A channel is deleted in one log entry, so no receiver can find it partly emptied.
func TestChannelIsDeletedAtomically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"channels":10`)
		a := n.newStreamClientAs("a", 1)
		send := &coordv1.Arm{Kind: coordv1.Kind_KIND_CHAN, Name: "a/q", Side: coordv1.Side_SIDE_SEND, Limit: 3, Element: make([]byte, 32<<10)}
		for range 3 {
			a.wantOutcome(a.send(waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{send}})), coordv1.Code_CODE_DONE)
		}
		req := &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_CHAN, Prefix: "a/"}
		preview, err := n.usageAs("a").DeleteObjects(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		req.PageToken = preview.GetProgress().GetNextPageToken()
		synctest.Wait()
		before := n.replica.State().Index
		r, err := n.usageAs("a").DeleteObjects(t.Context(), req)
		synctest.Wait()
		if entries := n.replica.State().Index - before; err != nil || r.GetProgress().GetRemoved() != 1 || entries != 1 {
			t.Errorf("got %v, %v in %d log entries; want one channel removed in one entry", r, err, entries)
		}
	})
}
