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
